package restoretest

import (
	"bytes"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// filesInterceptor returns a function that calls do on a thread of its own, and injects a fault into the file operations of
// that thread. filesInterceptor must be called outside a synctest bubble, because a blocked system call stops virtual time.
func filesInterceptor(t *testing.T) func(f *filesFault, do func() error) error {
	supervisors := make(chan func(), 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		for supervise := range supervisors {
			supervise()
		}
	})
	t.Cleanup(func() {
		close(supervisors)
		wg.Wait()
	})
	intercept := func(f *filesFault, do func() error) error {
		result := make(chan error)
		go func() {
			runtime.LockOSThread() // the thread and its filter end with the goroutine
			listener, err := filesInstallFilter()
			if err == nil {
				supervisors <- func() { filesSupervise(listener, f) }
				err = do()
				_ = unix.Fsync(-1) // ends the supervisor
			}
			result <- err
		}()
		return <-result
	}
	if err := intercept(new(filesFault), func() error { return nil }); err != nil {
		t.Skip("seccomp notifications are unavailable:", err)
	}
	return intercept
}

// filesInstallFilter makes the file operations of the calling thread wait for a response; see seccomp_unotify(2).
func filesInstallFilter() (listener uintptr, err error) {
	const load, equal = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ
	const numberOffset, thirdArgOffset = 0, 32
	notify := unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF}
	filter := []unix.SockFilter{{Code: load, K: numberOffset}}
	for _, call := range []uint32{unix.SYS_OPENAT, unix.SYS_MKDIRAT, unix.SYS_FSYNC, unix.SYS_LINKAT, unix.SYS_RENAMEAT, unix.SYS_UNLINKAT, unix.SYS_PREAD64} {
		filter = append(filter, unix.SockFilter{Code: equal, K: call, Jf: 1}, notify)
	}
	filter = append(filter, []unix.SockFilter{
		{Code: equal, K: unix.SYS_WRITE, Jf: 3},
		{Code: load, K: thirdArgOffset},
		{Code: equal, K: 8, Jt: 1}, // the runtime wakes its poller with a write of 8 bytes
		notify,
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}...)
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return listener, nil
}

// filesSupervise responds to the intercepted calls.
func filesSupervise(listener uintptr, f *filesFault) {
	defer unix.Close(int(listener))
	for {
		var call struct {
			id, _     uint64
			number, _ uint32
			_         uint64
			args      [6]uint64
		}
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); {
		case errno == unix.EINTR || errno == unix.ENOENT: // a signal has interrupted one of the threads
			continue
		case errno != 0 || call.number == unix.SYS_FSYNC && int32(call.args[0]) == -1:
			return
		}
		response := struct {
			id, _        uint64
			errno, flags int32
		}{id: call.id}
		switch {
		case call.number == unix.SYS_WRITE && isTestLog(call.args[0]):
			response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		case f.next() != nil:
			response.errno = -int32(unix.EIO)
		case call.number != unix.SYS_FSYNC: // skipping a sync only saves time
			response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		}
		for errno := unix.EINTR; errno == unix.EINTR; {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
		}
	}
}

// isTestLog reports whether fd is the file in which package os lists the opened files for the cache of go test.
func isTestLog(fd uint64) bool {
	path := make([]byte, unix.PathMax)
	n, err := unix.Readlink(fmt.Sprint("/proc/self/fd/", fd), path)
	return err == nil && bytes.HasSuffix(path[:n], []byte("/testlog.txt"))
}
