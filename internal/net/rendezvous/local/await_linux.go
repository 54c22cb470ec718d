package local

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

// await blocks until the process exits or ctx is canceled. It returns immediately if pidfd_open is unavailable, as
// before Linux 5.3 and in some sandboxes.
func (p process) await(ctx context.Context) {
	fd, err := unix.PidfdOpen(p.PID, 0)
	if err != nil {
		return
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		unix.Close(fd)
		return
	}
	file := os.NewFile(uintptr(fd), "pidfd") // non-blocking, so the runtime's poller waits instead of a thread
	defer file.Close()
	if p.exited() {
		return // the pid may have been reused, so the descriptor may refer to another process
	}
	defer context.AfterFunc(ctx, func() { file.Close() })()
	raw, err := file.SyscallConn()
	if err != nil {
		return
	}
	raw.Read(func(fd uintptr) (done bool) {
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(ready, 0)
		return n > 0 || err != nil && err != unix.EINTR
	})
}
