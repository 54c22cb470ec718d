package examples

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// exampleEnv selects the example that the combined program runs. The processes that an example starts inherit it.
const exampleEnv = "MOSAIK_EXAMPLE"

// combined is the name of the program that contains all examples.
const combined = "mosaik-examples"

func TestMain(m *testing.M) {
	parallel.Tests(8)
	overlay, err := combine()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(build.OnPath(func() int { return leak.Check(m.Run()) }, overlay, "./examples/"+combined, "./cmd/mosaik"))
}

// combine returns a build overlay that links all examples into one program, which is many times faster than linking each
// of them. It turns each example into an importable package, and adds a main package that calls one of them.
func combine() (map[string]string, error) {
	files, err := fs.Glob(os.DirFS(build.Root()), "examples/*/*.go")
	if err != nil {
		return nil, err
	}
	overlay := make(map[string]string)
	var imports, cases strings.Builder
	for _, file := range files {
		if _, err := os.Stat(filepath.Join(build.Root(), filepath.Dir(file), "go.mod")); err == nil {
			continue // The main module cannot import a separate module.
		}
		source, err := os.ReadFile(filepath.Join(build.Root(), file))
		if err != nil {
			return nil, err
		}
		name := filepath.Base(filepath.Dir(file))
		overlay[file] = strings.Replace("\n"+string(source), "\npackage main\n", "\npackage "+name+"\n", 1)[1:]
		if filepath.Base(file) == "main.go" {
			overlay[file] += "\nfunc Main() { main() }\n"
			fmt.Fprintf(&imports, "import %q\n", "github.com/mosaik-go/mosaik/examples/"+name)
			fmt.Fprintf(&cases, "case %q: %[1]s.Main()\n", name)
		}
	}
	overlay["examples/"+combined+"/main.go"] = fmt.Sprintf(`package main
import "os"
%s
func main() {
switch name := os.Getenv(%q); name {
%s
default: panic("unknown example " + name)
}
}`, &imports, exampleEnv, &cases)
	return overlay, nil
}

// host runs examples that share a local registry, so they find only each other.
type host struct {
	t        *testing.T
	registry string
}

// newHost marks the test as parallel and returns a host for it.
func newHost(t *testing.T) *host {
	t.Parallel()
	return &host{t, filepath.Join(t.TempDir(), "registry")}
}

func (h *host) command(example string, args ...string) *exec.Cmd {
	cmd := exec.Command(combined, args...)
	cmd.Env = append(os.Environ(), exampleEnv+"="+example, local.Env+"="+h.registry)
	return cmd
}

func (h *host) start(example string, args ...string) *proctest.Process {
	h.t.Helper()
	return proctest.Start(h.t, h.command(example, args...))
}

// run runs an example, which must exit with code 0, and returns its standard output.
func (h *host) run(example string, args ...string) string {
	h.t.Helper()
	p := h.start(example, args...)
	p.Finish()
	return p.Output()
}

// expect waits until each process has printed a line that matches the pattern.
func expect(pattern string, processes ...*proctest.Process) {
	for _, p := range processes {
		p.Expect(pattern)
	}
}
