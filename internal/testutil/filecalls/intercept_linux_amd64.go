package filecalls

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// New returns an interceptor. It must be called outside a synctest bubble, because a blocked system call stops virtual time.
func New(t *testing.T) Interceptor {
	supervisors := make(chan func(), 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		for run := range supervisors {
			run()
		}
	})
	t.Cleanup(func() {
		close(supervisors)
		wg.Wait()
	})
	intercept := func(before func(Call) error, do func() error) error {
		result := make(chan error)
		go func() {
			runtime.LockOSThread() // the thread and its filter end with the goroutine
			listener, err := installFilter()
			if err == nil {
				supervisors <- func() { supervise(listener, before) }
				err = do()
				_ = unix.Fsync(-1) // ends the supervisor
			}
			result <- err
		}()
		return <-result
	}
	if err := intercept(func(Call) error { return nil }, func() error { return nil }); err != nil {
		t.Skip("seccomp notifications are unavailable:", err)
	}
	return intercept
}

// installFilter makes the file operations of the calling thread wait for a response; see seccomp_unotify(2).
func installFilter() (listener uintptr, err error) {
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

// supervise responds to the intercepted calls.
func supervise(listener uintptr, before func(Call) error) {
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
		switch c := describe(call.number, call.args); {
		case c.Op == Write && filepath.Base(c.Path) == "testlog.txt": // package os lists the opened files there for the cache of go test
			response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		case before(c) != nil:
			response.errno = -int32(unix.EIO)
		case c.Op != Sync:
			response.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		}
		for errno := unix.EINTR; errno == unix.EINTR; {
			_, _, errno = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&response)))
		}
	}
}

// describe decodes a system call that the filter has intercepted.
func describe(number uint32, args [6]uint64) Call {
	switch number {
	case unix.SYS_OPENAT:
		if args[2]&unix.O_CREAT == 0 {
			return Call{Op: Read, Path: pathAt(args[0], args[1])}
		}
		return Call{Op: Create, Path: pathAt(args[0], args[1])}
	case unix.SYS_MKDIRAT:
		return Call{Op: Create, Path: pathAt(args[0], args[1])}
	case unix.SYS_LINKAT, unix.SYS_RENAMEAT:
		return Call{Op: Rename, Path: pathAt(args[0], args[1]), To: pathAt(args[2], args[3])}
	case unix.SYS_UNLINKAT:
		return Call{Op: Remove, Path: pathAt(args[0], args[1])}
	case unix.SYS_WRITE:
		return Call{Op: Write, Path: pathOf(args[0])}
	case unix.SYS_FSYNC:
		return Call{Op: Sync, Path: pathOf(args[0])}
	default:
		return Call{Op: Read, Path: pathOf(args[0])}
	}
}

// pathOf returns the path of a file descriptor, or an empty string if the descriptor is invalid.
func pathOf(fd uint64) string {
	link := fmt.Sprint("/proc/self/fd/", fd)
	if int32(fd) == unix.AT_FDCWD {
		link = "/proc/self/cwd"
	}
	path, _ := os.Readlink(link)
	return path
}

// pathAt returns the path that a directory's descriptor and the address of a C string denote.
func pathAt(dirFD, address uint64) string {
	buffer := make([]byte, unix.PathMax)
	if memory, err := unix.Open("/proc/self/mem", unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
		_, _ = unix.Pread(memory, buffer, int64(address)) // The read is short if the string is at the end of a mapping.
		unix.Close(memory)
	}
	path, _, _ := strings.Cut(string(buffer), "\x00")
	if !filepath.IsAbs(path) {
		path = filepath.Join(pathOf(dirFD), path)
	}
	if dir, err := filepath.EvalSymlinks(filepath.Dir(path)); err == nil {
		path = filepath.Join(dir, filepath.Base(path))
	}
	return path
}
