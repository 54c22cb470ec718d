package install

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestCIFillsModuleCache runs ".ci/run e2e" with an empty module cache, but without its tests. The script must download the
// modules for the tests that cannot reach a module proxy.
func TestCIFillsModuleCache(t *testing.T) {
	tier.Need(t, tier.CI, "it unpacks all dependencies, and needs the modules that go mod tidy downloads")
	bin := t.TempDir()
	for name, script := range map[string]string{
		"go":       `[ "$1" = test ] || exec '` + tier.Tool(t, "go") + `' "$@"`,
		"apt-get":  "", // The script must not install missing programs.
		"dpkg-deb": "",
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	u := newUser(t, t.TempDir())
	u.env = append(u.env, "clone="+build.Root(), "stubs="+bin)
	proctest.MustRun(t, u.shell(`PATH="$stubs:$PATH" "$clone/.ci/run" e2e`))

	write(t, filepath.Join(u.dir, "main.go"), block(t, "README.md", "package main"))
	proctest.MustRun(t, u.shell(strings.Join([]string{
		"export GOPROXY=off",
		`go list -C "$clone" -buildvcs=false -deps -test ./... >/dev/null`,
		"go mod init first",
		block(t, "docs/start/install.md", "go mod tidy"),
	}, "\n")))
}
