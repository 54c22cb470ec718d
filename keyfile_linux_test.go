package mosaik_test

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik"
)

// withoutLinks runs do on a thread on which creating a hard link fails, as it does on exFAT and network shares.
func withoutLinks(t *testing.T, do func()) {
	t.Helper()
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits together with its filter
		filter := []unix.SockFilter{
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // load the system call number
			{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_LINKAT, Jf: 1},
			{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
			{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		}
		program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
		if err == nil {
			err = unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)), 0, 0)
		}
		if err == nil {
			do()
		}
		result <- err
	}()
	if err := <-result; err != nil {
		t.Skipf("seccomp filters are not available: %v", err)
	}
}

// A key file can be created on a file system without hard links.
func TestKeyFileWithoutHardLinks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "node.key")
	open := func() (id mosaik.PeerID) {
		net, err := mosaik.New(t.Context(), "key files", mosaik.WithKeyFile(path), mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0"))
		if err != nil {
			t.Error(err)
			return id
		}
		defer net.Close()
		return net.ID()
	}
	var first mosaik.PeerID
	withoutLinks(t, func() {
		if err := os.Link(dir, dir+"2"); !errors.Is(err, unix.EPERM) {
			t.Errorf("a link fails with %v", err)
		}
		first = open()
	})
	if again := open(); again != first || first.IsZero() {
		t.Errorf("the node was %v and is %v", first, again)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has mode %v, %v", info.Mode(), err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, ".*")); len(left) > 0 {
		t.Errorf("temporary files remain: %v", left)
	}
}
