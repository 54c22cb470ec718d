package p2p

import (
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/internal/net/link"
)

// maxSocketSegment is the size up to which Linux extends the last segment in a socket's buffer without checking
// TCP_NOTSENT_LOWAT.
const maxSocketSegment = 64 << 10

// limitUnsent returns a function that writes to c, and that blocks while the socket holds about two quanta that it has
// not sent; see [link.Meter]. It does not limit the data in flight. The function is not safe for concurrent use.
func limitUnsent(c net.Conn) (write func([]byte) (int, error)) {
	raw := rawConnOf(c)
	if raw == nil {
		return c.Write
	}
	return (&unsentLimiter{extendSegment: socketWriter(c), raw: raw}).write
}

// rawConnOf returns the socket of c, or nil if it has none.
func rawConnOf(c net.Conn) syscall.RawConn {
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

type unsentLimiter struct {
	extendSegment func([]byte) (int, error)
	raw           syscall.RawConn
	meter         link.Meter
	limit         int // the value of TCP_NOTSENT_LOWAT
	segment       int // bytes since the last segment was ended
}

func (u *unsentLimiter) write(b []byte) (int, error) {
	quantum := u.meter.Add(time.Duration(monoNow()), len(b))
	if u.limit <= quantum || u.limit >= 4*quantum {
		u.limit = 2 * quantum
		// If the kernel lacks the option, the connection still works.
		u.raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, u.limit) })
	}
	u.segment = min(u.segment+len(b), maxSocketSegment)
	if u.segment < quantum {
		return u.extendSegment(b)
	}
	u.segment = 0
	return u.endSegment(b)
}

// endSegment writes b, and makes the next write start a new segment.
func (u *unsentLimiter) endSegment(b []byte) (n int, err error) {
	waitErr := u.raw.Write(func(fd uintptr) (done bool) {
		for n < len(b) && err == nil {
			sent, errno := unix.SendmsgN(int(fd), b[n:], nil, nil, unix.MSG_EOR|unix.MSG_NOSIGNAL)
			switch errno {
			case nil:
				n += sent
			case unix.EINTR:
			case unix.EAGAIN:
				return false
			default:
				err = os.NewSyscallError("sendmsg", errno)
			}
		}
		return true
	})
	if err != nil {
		return n, err
	}
	return n, waitErr
}
