package doctor

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// fileLimit returns the maximum number of file descriptors per process. The Go runtime raises the soft limit to the
// hard limit.
func fileLimit() uint64 {
	var l unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &l) != nil {
		return minFiles
	}
	return l.Max
}

// bufferSizes returns the smaller of the socket's two buffer sizes. Linux reports twice the usable size, to include its
// own overhead.
func bufferSizes(conn *net.UDPConn) (size int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0, err
	}
	failed := raw.Control(func(fd uintptr) {
		var in, out int
		if in, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF); err == nil {
			out, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF)
		}
		size = min(in, out) / 2
	})
	return size, errors.Join(failed, err)
}

// clockError returns an error if the kernel reports that the clock is not synchronized. It returns nil if it cannot ask.
func clockError() error {
	if platform.AdjtimexMayKill() {
		return nil
	}
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	const timeError = 5 // TIME_ERROR of adjtimex(2)
	if err == nil && state == timeError {
		return errors.New("no NTP service synchronizes it")
	}
	return nil
}
