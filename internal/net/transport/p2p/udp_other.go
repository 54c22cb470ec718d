//go:build !linux

package p2p

import "net"

// forceReadBuffer and forceWriteBuffer return false, because only Linux lets a privileged process exceed the buffer
// limits.
func forceReadBuffer(*net.UDPConn, int) bool  { return false }
func forceWriteBuffer(*net.UDPConn, int) bool { return false }
