package platforms

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

var target = flag.String("platforms.target", "", "the emulated system: windows/amd64 or linux/arm")

const native = runtime.GOOS + "/" + runtime.GOARCH

// programs is the directory of the programs, with a subdirectory for each system.
var programs string

func TestMain(m *testing.M) {
	var err error
	if programs, err = os.MkdirTemp("", "mosaik-platforms-"); err != nil {
		panic(err)
	}
	defer os.RemoveAll(programs)
	m.Run()
}

// host runs the programs of one system in a private directory, with a private registry.
type host struct {
	t      *testing.T
	system string // OS/ARCH
	dir    string
}

// newHost returns a host for a system. It skips the test if no target is set.
func newHost(t *testing.T, system string) *host {
	if *target == "" {
		t.Skip("it needs an emulator; run it with .ci/long wine arm")
	}
	return &host{t, system, t.TempDir()}
}

// command returns a command for a package of the main module, which it builds on first use.
func (h *host) command(pkg string, args ...string) *exec.Cmd {
	h.t.Helper()
	goos, goarch, _ := strings.Cut(h.system, "/")
	program, registry := filepath.Join(programs, h.system, filepath.Base(pkg)), filepath.Join(h.dir, "registry")
	var emulator []string
	switch {
	case goos == "windows":
		emulator, program, registry = []string{"wine"}, program+".exe", "Z:"+registry // Drive Z is the root directory.
	case h.system != native:
		emulator = []string{"qemu-" + goarch}
	}
	if _, err := os.Stat(program); err != nil {
		h.t.Setenv("GOOS", goos)
		h.t.Setenv("GOARCH", goarch)
		h.t.Setenv("GOARM", "7")
		if err := build.Programs(program, nil, pkg); err != nil {
			h.t.Fatal(err)
		}
	}
	line := append(append(emulator, program), args...)
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Dir, cmd.Env = h.dir, append(os.Environ(), local.Env+"="+registry)
	return cmd
}

// mosaik runs the mosaik command, which must succeed, and returns its output.
func (h *host) mosaik(args ...string) string {
	h.t.Helper()
	return proctest.MustRun(h.t, h.command("./cmd/mosaik", args...))
}

// awaitVoters waits until every group of a network has the given number of voters. It fails the test after
// [proctest.Timeout].
func (h *host) awaitVoters(network string, voters int) {
	h.t.Helper()
	type group struct{ Voters int }
	command := func() *exec.Cmd { return h.command("./cmd/mosaik", "status", network, "--json") }
	for cmd, deadline := command(), time.Now().Add(proctest.Timeout); ; cmd = command() {
		p := proctest.Start(h.t, cmd)
		_ = p.Wait() // Only the groups matter, not the problems that the exit code reports.
		var status struct{ Groups []group }
		err := json.Unmarshal([]byte(p.Output()), &status)
		if err == nil && slices.Equal(slices.Compact(status.Groups), []group{{voters}}) {
			return
		}
		if time.Now().After(deadline) {
			h.t.Fatalf("not every group has %d voters (%v):\n%s", voters, err, p.Output())
		}
	}
}

// node is a "mosaik node" process that replicates the map "stock" of the network "shop".
type node struct {
	*proctest.Process
	t   *testing.T
	url string
}

// startNode starts a node with its store in the directory data, and returns without waiting for a quorum.
func (h *host) startNode(data string, flags ...string) *node {
	h.t.Helper()
	args := append([]string{"node", "shop", "--map", "stock", "--data", data, "--http", "127.0.0.1:0"}, flags...)
	p := proctest.Start(h.t, h.command("./cmd/mosaik", args...), proctest.MergeStderr())
	return &node{p, h.t, p.Expect(`http://127\.0\.0\.1:\d+`)[0]}
}

// request sends a request with a JSON body, and returns the body of the response. A status other than 2xx is an error.
// It is safe for concurrent use.
func (n *node) request(method, path, body string) (string, error) {
	req, err := http.NewRequest(method, n.url+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := (&http.Client{Timeout: proctest.Timeout}).Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, res.Status, text)
	}
	return string(text), err
}

// retry repeats a request until it succeeds, and returns the body of the response. It fails the test after
// [proctest.Timeout].
func (n *node) retry(method, path, body string) string {
	n.t.Helper()
	for deadline := time.Now().Add(proctest.Timeout); ; time.Sleep(100 * time.Millisecond) {
		text, err := n.request(method, path, body)
		if err == nil {
			return text
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("%v; the node's output:\n%s", err, n.Output())
		}
	}
}

// check fails the test unless the map contains the given JSON values.
func (n *node) check(want map[string]string) {
	n.t.Helper()
	for key, value := range want {
		if got := n.retry("GET", entry(key), ""); !strings.Contains(got, value) {
			n.t.Fatalf("%s is %.100s, want %.100s", key, got, value)
		}
	}
}

// entry returns the URL path of a key of the map.
func entry(key string) string { return "/api/maps/stock?key=" + key }

// stop interrupts a process, which must exit with code 0. Wine delivers SIGINT as Ctrl-C.
func stop(p *proctest.Process) {
	p.Signal(os.Interrupt)
	p.Finish()
}
