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
	"github.com/mosaik-go/mosaik/internal/leak"
	"github.com/mosaik-go/mosaik/internal/netlab"
	"github.com/mosaik-go/mosaik/internal/parallel"
	"github.com/mosaik-go/mosaik/internal/tier"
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
	parallel.Tests(12)
	os.Exit(netlab.Main(func() int {
		return build.OnPath(func() int {
			if err := isolateNames(); err != nil {
				fmt.Fprintln(os.Stderr, "isolate name resolution:", err)
				return 1
			}
			return leak.Check(m.Run())
		}, nil, "./cmd/mosaik")
	}))
}

// isolateNames makes all processes use the lab's name server. It also hides /run, because the sockets of the host's resolver
// and message bus are reachable from any network namespace. Only the private mounts of this process change.
func isolateNames() error {
	if !netlab.Private() {
		return nil // newLab fails each test.
	}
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
