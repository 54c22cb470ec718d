//go:build !race && !msan && !asan

package p2p

import (
	"io"
	"net"
	"os"
	"syscall"
	"time"
	"unsafe"
)

// An ordinary system call wakes the Go runtime's monitor thread if the process was idle. A node that exchanges one small
// message at a time would spend a sixth of its CPU time on that. Its sockets never block, so it uses raw system calls,
// which the runtime does not see.
//
// The monitor thread also preempts goroutines, and otherwise sleeps until the next timer. A message may start a long
// computation, so reads are raw only while a timer limits that sleep. Writes start no work, so they need no timer.

const (
	rawInterval = 10 * time.Millisecond // the longest delay that raw reads add to a preemption
	busyReads   = 16                    // read attempts per rawInterval from which a timer costs less than it saves
)

// socketReader returns a function that works like c.Read, but reads directly from the socket if c has one. c must not
// hold buffered data. The function is not safe for concurrent use.
func socketReader(c net.Conn) func([]byte) (int, error) {
	return socketReaderWith(c, new(readInterval).allowsRaw)
}

// socketReaderWith is like socketReader, but calls allowsRaw before each system call to decide whether that call is raw.
func socketReaderWith(c net.Conn, allowsRaw func(now time.Duration) bool) func([]byte) (int, error) {
	socket := rawConnOf(c)
	if socket == nil {
		return c.Read
	}
	var call socketCall
	attempt := func(fd uintptr) (done bool) {
		call.run(syscall.SYS_READ, fd, allowsRaw(time.Duration(monoNow())))
		return call.errno != syscall.EAGAIN
	}
	return func(b []byte) (int, error) {
		if len(b) == 0 {
			return c.Read(b)
		}
		call.buf = b
		err := socket.Read(attempt)
		call.buf = nil
		switch {
		case err != nil, call.errno == syscall.EINTR:
			return c.Read(b) // reports a closed socket or an expired deadline in the usual form
		case call.errno != 0:
			return 0, socketError(c, "read", call.errno)
		case call.n == 0:
			return 0, io.EOF
		}
		return call.n, nil
	}
}

// socketWriter returns a function that works like c.Write. The function is not safe for concurrent use.
func socketWriter(c net.Conn) func([]byte) (int, error) {
	socket := rawConnOf(c)
	if socket == nil {
		return c.Write
	}
	var call socketCall
	attempt := func(fd uintptr) (done bool) {
		call.run(syscall.SYS_WRITE, fd, true)
		return true
	}
	return func(b []byte) (int, error) {
		call.buf = b
		err := socket.Write(attempt)
		call.buf = nil
		switch {
		case err != nil, call.errno == syscall.EINTR, call.errno == syscall.EAGAIN:
			return c.Write(b)
		case call.errno != 0:
			return 0, socketError(c, "write", call.errno)
		case call.n < len(b):
			rest, err := c.Write(b[call.n:])
			return call.n + rest, err
		}
		return call.n, nil
	}
}

// socketCall holds the buffer and the result of a read or a write, so that neither allocates.
type socketCall struct {
	buf   []byte
	n     int
	errno syscall.Errno
}

func (c *socketCall) run(number, fd uintptr, raw bool) {
	var n uintptr
	if data := unsafe.SliceData(c.buf); raw {
		n, _, c.errno = syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(data)), uintptr(len(c.buf)))
	} else {
		n, _, c.errno = syscall.Syscall(number, fd, uintptr(unsafe.Pointer(data)), uintptr(len(c.buf)))
	}
	c.n = int(n)
}

// socketError returns the error that package net would return.
func socketError(c net.Conn, op string, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}

// readInterval decides which reads of a socket are raw.
type readInterval struct {
	end   time.Duration
	reads int
	raw   bool        // the previous interval was busy
	timer *time.Timer // expires at the end of an interval with raw reads, and does nothing else
}

// allowsRaw counts a read. The first read of an interval is never raw, so that the monitor thread wakes and sees the timer.
func (i *readInterval) allowsRaw(now time.Duration) bool {
	if now < i.end {
		i.reads++
		return i.raw
	}
	i.raw = i.reads >= busyReads && now < i.end+rawInterval
	i.end, i.reads = now+rawInterval, 1
	switch {
	case !i.raw:
	case i.timer == nil:
		i.timer = time.AfterFunc(rawInterval, func() {})
	default:
		i.timer.Reset(rawInterval)
	}
	return false
}
