package doctor

import (
	"errors"
	"net"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// fileLimit returns the maximum number of file descriptors per process. The Go runtime raises the soft limit to the
// hard limit.
func fileLimit() (limit uint64, known bool) {
	var l unix.Rlimit
	err := unix.Getrlimit(unix.RLIMIT_NOFILE, &l)
	return l.Max, err == nil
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

// clockState returns the result of adjtimex(2), or false if the process cannot ask the kernel.
func clockState() (state int, known bool) {
	if platform.AdjtimexMayKill() {
		return 0, false
	}
	state, err := unix.Adjtimex(new(unix.Timex))
	return state, err == nil
}

// clockError returns an error if the kernel reports that the clock is not synchronized. It returns nil if it cannot ask.
func clockError() error {
	if state, known := clockState(); known && state == unix.TIME_ERROR {
		return errors.New("no NTP service synchronizes it")
	}
	return nil
}
