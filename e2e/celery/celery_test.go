//go:build linux

package celery

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	parallel.Tests(6) // The scenarios wait for leases.
	os.Exit(leak.Check(m.Run()))
}

func TestCelery(t *testing.T) {
	tier.Need(t, tier.CI, "it installs Celery and builds the command")
	bin := install(t, "constraints.txt")
	t.Run("kills", func(t *testing.T) {
		t.Parallel()
		startCluster(t, bin, 3).run("kills.py", tier.Pick("", "1", "8"))
	})
	t.Run("adapter", func(t *testing.T) {
		t.Parallel()
		c := startCluster(t, bin, 1)
		token := c.mosaik("token", "issue", "key", "--scope", "write:celery.a", "--scope", "read:celery.bindings", "--for", "1h")
		c.env = append(c.env, "TOKEN_OF_QUEUE_A="+token)
		c.run("adapter.py")
	})
	t.Run("reconnect", func(t *testing.T) {
		tier.Need(t, tier.Long, "it needs a worker of its own")
		t.Parallel()
		startCluster(t, bin, 1).run("reconnect.py")
	})
	t.Run("soft-limit", func(t *testing.T) {
		tier.Need(t, tier.Long, "it waits for postponed time limits")
		t.Parallel()
		startCluster(t, bin, 1).run("soft_limit.py")
	})
	for _, pool := range tier.Pick(nil, []string{"prefork"}, []string{"prefork", "threads", "solo"}) {
		t.Run("outages-"+pool, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, bin, tier.Pick(0, 1, 3))
			c.env = append(c.env, "LEASE=2")
			c.run("outages.py", pool, strconv.Itoa(len(c.nodes)))
		})
	}
	for _, pool := range []string{"prefork", "threads"} {
		t.Run(pool, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, bin, tier.Pick(0, 1, 3))
			c.startProxies()
			c.run("features.py", pool)
		})
	}
}

func TestGeventOnOldestCelery(t *testing.T) {
	tier.Need(t, tier.Long, "it installs a second version of Celery")
	startCluster(t, install(t, "constraints-oldest.txt", "gevent"), 1).run("concurrency.py", "gevent")
}

// install returns a directory with the mosaik command and a Python interpreter that has Celery, the client and the given
// packages. The file constraints in testdata selects their versions.
func install(t *testing.T, constraints string, packages ...string) string {
	python, dir := tier.Tool(t, "python3"), t.TempDir()
	bin := filepath.Join(dir, "bin")
	proctest.MustRun(t, exec.Command(python, "-m", "venv", dir))
	built := make(chan error, 1)
	go func() { built <- build.Programs(bin, nil, "./cmd/mosaik") }()
	args := []string{"install", "--quiet", "--no-compile", "--disable-pip-version-check",
		"--constraint", filepath.Join("testdata", constraints), filepath.Join(build.Root(), "web", "clients") + "[celery]"}
	output, err := proctest.Run(t, exec.Command(filepath.Join(bin, "pip"), append(args, packages...)...))
	check(t, <-built)
	if err != nil {
		tier.Unavailable(t, "cannot install Celery: %v\n%s", err, output)
	}
	return bin
}

// run runs a script from testdata. The script prints commands, and reads one line in response to each.
func (c *cluster) run(script string, args ...string) {
	t, dir := c.t, c.t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("testdata")))
	cmd := exec.Command(filepath.Join(c.bin, "python"), append([]string{script}, args...)...)
	cmd.Dir, cmd.Env = dir, append(c.env, "PYTHONDONTWRITEBYTECODE=") // Otherwise each process may compile Celery.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	commands := make(chan string, 1)
	p := proctest.Start(t, cmd, proctest.OnLine(func(line string) { commands <- line }))
	defer syscall.Kill(-p.Pid(), syscall.SIGKILL) // includes the workers
	for {
		select {
		case command := <-commands:
			p.Send(c.execute(command))
		case <-p.Exited():
			p.Finish()
			return
		}
	}
}

// execute runs a script's command. "start NODE" is "launch NODE" followed by "ready", which waits for all nodes.
func (c *cluster) execute(command string) (response string) {
	verb, argument, _ := strings.Cut(command, " ")
	node, _ := strconv.Atoi(argument)
	switch verb {
	case "kill":
		c.nodes[node].Kill()
	case "start":
		c.startNode(node)
		c.awaitReady()
	case "launch":
		c.startNode(node)
	case "ready":
		c.awaitReady()
	case "pause":
		c.nodes[node].Signal(syscall.SIGSTOP)
	case "resume":
		c.nodes[node].Signal(syscall.SIGCONT)
	case "requests":
		return strings.Join(c.takeRequests(), " ")
	default:
		c.t.Fatalf("the script printed %q", command)
	}
	return ""
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
