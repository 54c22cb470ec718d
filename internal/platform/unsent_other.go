//go:build !linux && !darwin

package platform

import "net"

// LimitUnsent has no effect on this system.
func LimitUnsent(*net.TCPConn, int) error { return nil }
