package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// host runs commands in a network namespace.
type host struct {
	t   *testing.T
	net *netlab.Network
	i   int // index in net
	env []string
}

// hosts creates n hosts on one network. Their nodes need no secret.
func hosts(t *testing.T, n int) []*host {
	t.Helper()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	net, err := netlab.New(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(net.Close)
	out := make([]*host, n)
	for i := range out {
		out[i] = &host{t, net, i, append(os.Environ(), "MOSAIK_OPEN=on", "MOSAIK_REGISTRY="+filepath.Join(t.TempDir(), "registry"))}
	}
	return out
}

// enter returns an option that starts a process in the host's network namespace.
func (h *host) enter() proctest.Option {
	return proctest.Via(func(start func() error) error { return h.net.Inside(h.i, start) })
}

func (h *host) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Dir = h.env, h.t.TempDir()
	return cmd
}

// run runs mosaik until it exits and returns its output.
func (h *host) run(args ...string) (string, error) {
	h.t.Helper()
	return proctest.Run(h.t, h.command("mosaik", args...), h.enter())
}

// start runs mosaik until the test finishes. It returns after the first line of output.
func (h *host) start(args ...string) {
	h.t.Helper()
	p := proctest.Start(h.t, h.command("mosaik", args...), h.enter())
	p.Next()
	h.t.Cleanup(func() {
		p.Signal(syscall.SIGTERM)
		p.Finish()
	})
}
