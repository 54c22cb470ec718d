//go:build linux || darwin

package platform

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// LimitUnsent makes writes to a TCP connection block while the kernel holds more than size bytes that it has not sent yet. It
// does not limit the data in flight. It has no effect on systems other than Linux and macOS.
func LimitUnsent(conn syscall.Conn, size int) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var errSet error
	err = raw.Control(func(fd uintptr) {
		errSet = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, size)
	})
	return errors.Join(err, errSet)
}
