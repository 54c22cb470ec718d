//go:build unix

package clients

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// store is a network of "mosaik node" processes on loopback, as a team without Go programs runs it.
type store struct {
	t     *testing.T
	dir   string
	nodes []*process
}

// process is a "mosaik node" or "mosaik web" that keeps its address when it restarts.
type process struct {
	*proctest.Process
	store *store
	args  []string
	url   string
}

// newStore starts nodes with the given flags, and waits until they are ready.
func newStore(t *testing.T, nodes int, flags string) *store {
	t.Helper()
	tier.Need(t, tier.CI, "it builds and runs the command")
	s := &store{t: t, dir: t.TempDir()}
	for i := range nodes {
		args := []string{"node", "store", "--data", filepath.Join(s.dir, fmt.Sprint(i)), "--members", fmt.Sprint(nodes)}
		s.nodes = append(s.nodes, s.start(append(args, strings.Fields(flags)...)...))
	}
	for _, n := range s.nodes {
		n.awaitReady()
	}
	return s
}

// web starts "mosaik web" with the given flags.
func (s *store) web(flags ...string) *process {
	return s.start(append([]string{"web", "store"}, flags...)...)
}

func (s *store) start(args ...string) *process {
	p := &process{store: s, args: args, url: "http://127.0.0.1:0"}
	p.start()
	return p
}

// urls returns the URLs of the nodes.
func (s *store) urls() (urls []string) {
	for _, n := range s.nodes {
		urls = append(urls, n.url)
	}
	return urls
}

// script starts a script from testdata with the token of the store.
func (s *store) script(t *testing.T, c client, url, script string, args ...string) *proctest.Process {
	t.Helper()
	cmd := c.command(t, url, script, args...)
	cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN="+token)
	return proctest.Start(t, cmd)
}

// scriptWith starts a script for the first node with an interpreter that pythonWith has returned.
func (s *store) scriptWith(t *testing.T, program, script string, args ...string) *proctest.Process {
	t.Helper()
	cmd := python.command(t, s.nodes[0].url, script, args...)
	cmd.Path, cmd.Args[0] = program, program // Python finds its virtual environment by this name.
	cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN="+token)
	return proctest.Start(t, cmd)
}

func (p *process) start() {
	t := p.store.t
	t.Helper()
	program, err := binary()
	check(t, err)
	_, address, _ := strings.Cut(p.url, "//")
	cmd := exec.Command(program, slices.Concat(p.args, []string{"--http", address})...)
	cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(p.store.dir, "registry"), "MOSAIK_WEB_TOKEN="+token, "GOMAXPROCS=2")
	p.Process = proctest.Start(t, cmd, proctest.MergeStderr())
	p.url = p.Expect(`https?://127\.0\.0\.1:\d+`)[0]
}

// stop shuts the process down in order.
func (p *process) stop() {
	p.Signal(syscall.SIGTERM)
	p.Finish()
}

func (p *process) awaitReady() {
	t := p.store.t
	t.Helper()
	for deadline := time.Now().Add(proctest.Timeout); ; time.Sleep(50 * time.Millisecond) {
		status, text := request(t, http.MethodGet, p.url+"/ready", "", "")
		if status == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s is not ready: %s", p.url, text)
		}
	}
}
