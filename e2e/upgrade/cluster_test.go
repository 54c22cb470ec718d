//go:build linux

package upgrade

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// cluster is a network of processes that find each other through a private registry.
type cluster struct {
	t       *testing.T
	dir     string
	args    []string // flags of all processes
	servers []*node  // the three members with a store

	hosts *netlab.Network // nil if all nodes share one host
}

// emptyCluster returns a cluster without nodes.
func emptyCluster(t *testing.T, args ...string) *cluster {
	c := &cluster{t: t, dir: t.TempDir()}
	c.args = append(args, "-network", fmt.Sprintf("upgrade %x", rand.Uint64()), "-journal", c.journal())
	return c
}

// newCluster starts three servers and waits until they are healthy.
func newCluster(t *testing.T, r release, args ...string) *cluster {
	t.Helper()
	needPrograms(t, r)
	c := emptyCluster(t, args...)
	for i := range 3 {
		c.servers = append(c.servers, c.start(r, fmt.Sprint("server", i), true))
	}
	c.awaitHealthy()
	return c
}

func (c *cluster) journal() string { return filepath.Join(c.dir, "journal") }

// node is a member of the cluster. It keeps its identity and its store across restarts.
type node struct {
	*proctest.Process
	c       *cluster
	name    string
	host    int // index in c.hosts
	args    []string
	env     []string // further variables
	logFile string   // log of the current process
}

func (c *cluster) start(r release, name string, durable bool, args ...string) *node {
	c.t.Helper()
	n := c.newNode(name, durable, args...)
	n.start(r)
	return n
}

func (c *cluster) newNode(name string, durable bool, args ...string) *node {
	n := &node{c: c, name: name, args: slices.Concat(c.args, args, []string{"-name", name})}
	if durable {
		n.args = append(n.args, "-store", filepath.Join(c.dir, name))
	}
	return n
}

func (n *node) start(r release) {
	t := n.c.t
	t.Helper()
	log, err := os.CreateTemp(t.ArtifactDir(), fmt.Sprintf("%s-%s-*.log", n.name, r))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(binDir, string(r)), n.args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(n.c.dir, "registry")), log
	cmd.Env = append(cmd.Env, n.env...)
	n.Process = proctest.Start(t, cmd, proctest.Via(func(start func() error) error { return n.c.hosts.Inside(n.host, start) }))
	n.logFile = log.Name()
}

// stop shuts the process down gracefully.
func (n *node) stop() {
	n.c.t.Helper()
	n.CloseInput()
	if err := n.Wait(); err != nil {
		n.c.t.Fatalf("%s: %v\n%s", n.name, err, n.c.read(n.logFile))
	}
}

// ask runs a command that must succeed, and returns its result.
func ask[T any](n *node, command string) T {
	n.c.t.Helper()
	line := n.Ask(command)
	result, ok := parseResult[T](line)
	if !ok {
		n.c.t.Fatalf("%s: %s: %s", n.name, command, line)
	}
	return result
}

// parseResult returns the result in the output of a command, and whether the command has succeeded.
func parseResult[T any](line string) (result T, ok bool) {
	text, ok := strings.CutPrefix(line, "ok ")
	ok = ok && json.Unmarshal([]byte(text), &result) == nil
	return result, ok
}

// retry repeats a command until it succeeds.
func (n *node) retry(command string) {
	n.c.t.Helper()
	n.c.await(func() error {
		if line := n.Ask(command); !strings.HasPrefix(line, "ok ") {
			return fmt.Errorf("%s: %s: %s", n.name, command, line)
		}
		return nil
	})
}

// status is the result of the status command. All fields but the last two describe the queue.
type status struct {
	Online               bool
	History, Text        string
	Voters, Members, Len int
	LockOnline           bool
	LockVoters           int
}

func (n *node) status() status { return ask[status](n, "status") }

// await waits until check returns nil.
func (c *cluster) await(check func() error) {
	c.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(deadline) {
			c.t.Fatal(err)
		}
	}
}

// awaitHealthy waits until the servers and the given nodes are online in one history with at least three voters.
func (c *cluster) awaitHealthy(others ...*node) {
	c.t.Helper()
	c.await(func() error {
		history := c.servers[0].status().History
		for _, n := range slices.Concat(c.servers, others) {
			if st := n.status(); !st.Online || !st.LockOnline || st.Voters < 3 || st.LockVoters < 3 || st.History != history {
				return fmt.Errorf("%s is not healthy: %+v", n.name, st)
			}
		}
		return nil
	})
}

func (c *cluster) read(file string) string {
	c.t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(text)
}

// awaitLine waits until a line of a file contains text, and returns that line.
func (c *cluster) awaitLine(file, text string) (found string) {
	c.t.Helper()
	c.await(func() error {
		content := c.read(file)
		for found = range strings.SplitSeq(content, "\n") {
			if strings.Contains(found, text) {
				return nil
			}
		}
		return fmt.Errorf("%s does not contain %q:\n%s", filepath.Base(file), text, content)
	})
	return found
}
