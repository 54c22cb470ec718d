//go:build !linux

package p2p

import "net"

// Only Linux lets a privileged process exceed the system's limits for buffers.
func forceReadBuffer(*net.UDPConn, int) bool  { return false }
func forceWriteBuffer(*net.UDPConn, int) bool { return false }
