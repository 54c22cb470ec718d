//go:build linux

package reach

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestMain builds the command. The test binary itself is the program that members run.
func TestMain(m *testing.M) {
	if name := os.Getenv(memberEnv); name != "" {
		memberMain(os.Getenv(networkEnv), name)
		return
	}
	if tier.Current() < tier.Long {
		os.Exit(m.Run()) // All tests skip.
	}
	parallel.Tests(8)
	os.Exit(netlab.Main(func() int {
		return build.OnPath(func() int {
			if !netlab.Private() {
				return m.Run() // newLab fails each test.
			}
			if err := errors.Join(isolateNames(), hideConsole()); err != nil {
				fmt.Fprintln(os.Stderr, "prepare the lab:", err)
				return 1
			}
			return leak.Check(m.Run())
		}, nil, "./cmd/mosaik")
	}))
}

// isolateNames makes all processes use the lab's name server. It also hides /run, because the sockets of the host's resolver
// and message bus are reachable from any network namespace. Only the private mounts of this process change.
func isolateNames() error {
	target, err := filepath.EvalSymlinks("/etc/resolv.conf")
	if err != nil {
		return err
	}
	if err := syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		return err
	}
	content := []byte("nameserver " + nameServer + "\n")
	if _, err := os.Stat(target); errors.Is(err, os.ErrNotExist) { // The link leads into /run.
		return errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), os.WriteFile(target, content, 0o644))
	}
	if err := os.WriteFile("/run/resolv.conf", content, 0o644); err != nil {
		return err
	}
	return syscall.Mount("/run/resolv.conf", target, "", syscall.MS_BIND, "")
}

// hideConsole keeps daemons from logging to the host's console, in the private mounts of this process. miniupnpd does that
// when there is no syslog, and a serial console slows it down until requests time out.
func hideConsole() error {
	if err := syscall.Mount("/dev/null", "/dev/console", "", syscall.MS_BIND, ""); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
