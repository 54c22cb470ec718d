//go:build !linux

package p2p

import "net"

// limitUnsent sets no limit. The unsent data in a socket's buffer is limited only on Linux.
func limitUnsent(c net.Conn) (write func([]byte) (int, error)) { return socketWriter(c) }
