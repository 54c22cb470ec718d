package p2p

import (
	"net"
	"syscall"
)

// forceReadBuffer and forceWriteBuffer set a buffer size beyond the system's limit, and report whether they could. That
// needs CAP_NET_ADMIN.
func forceReadBuffer(c *net.UDPConn, size int) bool {
	return setOption(c, syscall.SO_RCVBUFFORCE, size)
}
func forceWriteBuffer(c *net.UDPConn, size int) bool {
	return setOption(c, syscall.SO_SNDBUFFORCE, size)
}

func setOption(c *net.UDPConn, option, value int) (ok bool) {
	raw, err := c.SyscallConn()
	if err != nil {
		return false
	}
	err = raw.Control(func(fd uintptr) { ok = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, option, value) == nil })
	return ok && err == nil
}
