// Package ostest adapts tests to the operating system. It skips a test only if the system lacks a feature, and prints
// which one. All functions are safe for concurrent use.
package ostest

import (
	"net"
	"os"
	"runtime"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// SkipOnWine skips the test under Wine, but not on Windows. gap describes how Wine differs from Windows.
func SkipOnWine(t testing.TB, gap string) {
	t.Helper()
	if onWine() {
		t.Skipf("under Wine, %s", gap)
	}
}

// Symlink creates a symbolic link like [os.Symlink], or fails the test. It skips the test under Wine, and on Windows if
// the user lacks the privilege.
func Symlink(t testing.TB, target, link string) {
	t.Helper()
	SkipOnWine(t, "os.Symlink creates no link")
	if err := os.Symlink(target, link); lacksPrivilege(err) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
}

// NeedModes skips the test on Windows, where files have no permission bits.
func NeedModes(t testing.TB) {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("Windows has ACLs instead of permission bits")
	}
}

// HasMode reports whether a file has exactly the given permission bits. It is always true on Windows.
func HasMode(info os.FileInfo, mode os.FileMode) bool {
	return runtime.GOOS == "windows" || info.Mode().Perm() == mode
}

// NeedLoopbackRange calls [tier.Unavailable] unless sockets can use all of 127.0.0.0/8. macOS has only 127.0.0.1.
func NeedLoopbackRange(t testing.TB) {
	t.Helper()
	if err := listenInRange(); err != nil {
		tier.Unavailable(t, "the loopback interface lacks addresses other than 127.0.0.1: %v", err)
	}
}

// NeedLoopbackSources is like [NeedLoopbackRange], for tests that also send datagrams from those addresses.
func NeedLoopbackSources(t testing.TB) {
	t.Helper()
	NeedLoopbackRange(t)
	SkipOnWine(t, "every loopback socket sends from 127.0.0.1")
}

// OtherLoopback returns a loopback address other than 127.0.0.1 as a multiaddr. The address is 127.0.0.2 if the system
// has it, and ::1 otherwise.
func OtherLoopback() string {
	if listenInRange() != nil {
		return "/ip6/::1"
	}
	return "/ip4/127.0.0.2"
}

var listenInRange = sync.OnceValue(func() error {
	l, err := net.Listen("tcp4", "127.0.0.2:0")
	if err != nil {
		return err
	}
	return l.Close()
})
