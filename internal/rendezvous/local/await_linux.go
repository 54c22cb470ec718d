package local

import (
	"context"
	"os"

	"golang.org/x/sys/unix"
)

// await returns when the process has ended, as soon as the kernel reports it, when ctx ends, or at once where the kernel
// does not report it: before Linux 5.3, and in sandboxes that do not allow to ask for it.
func (p process) await(ctx context.Context) {
	fd, err := unix.PidfdOpen(p.PID, 0)
	if err != nil {
		return
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		unix.Close(fd)
		return
	}
	file := os.NewFile(uintptr(fd), "pidfd") // non-blocking, so the runtime's poller waits for it and no thread does
	defer file.Close()
	if p.gone() {
		return // the number belongs to another process now, which the descriptor then stands for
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
