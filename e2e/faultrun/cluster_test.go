//go:build linux

package faultrun

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/logcheck"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

// cluster is a set of nodes. Each node is a process in a separate network namespace.
type cluster struct {
	t           testing.TB
	name        string
	names       []string // group names
	durable     bool
	settings    settings
	net         *netlab.Network // nil if all nodes run on loopback in this process's namespace
	dir         string
	artifactDir string // artifact directory
	startTime   time.Time
	hostStart   time.Duration // startTime as a hostTime
	nodes       []*node
	topology    topologyLog

	mu           sync.Mutex // guards all following fields
	timeline     *os.File
	diverged     [numKinds]map[uint64]bool // commands that nodes reported as dropped by a merge
	events       map[string]int
	ran          map[uint64]int   // how often the last function of a chain started, by call id
	observations []workerEvent    // observations of the nodes, if settings.Workers is set
	logEvents    []logcheck.Event // observations of the nodes, if settings.Log is set
}

// testTimeout bounds operations that are normally fast but can be slow on a loaded host.
const testTimeout = 3 * time.Minute

// newCluster creates a cluster without starting its nodes. If mount namespaces are available, each durable node gets a
// small tmpfs as its disk.
func newCluster(t testing.TB, n int, durable bool, set settings) *cluster {
	t.Helper()
	c := &cluster{
		t: t, name: fmt.Sprintf("%s %x", t.Name(), rand.Uint64()), durable: durable, settings: set,
		dir: t.TempDir(), artifactDir: t.ArtifactDir(), startTime: time.Now(), hostStart: hostTime(),
		events: make(map[string]int), ran: make(map[uint64]int), names: kindNames[:],
	}
	if set.Collections {
		c.names = collectionNames[:]
	}
	if set.Workers {
		c.names = workerGroupNames
	}
	if set.Log {
		c.names = []string{"log", "bounded log"}
	}
	for k := range c.diverged {
		c.diverged[k] = make(map[uint64]bool)
	}
	var err error
	if c.timeline, err = os.Create(filepath.Join(c.artifactDir, "timeline.txt")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.timeline.Close() })
	if netlab.Private() {
		c.net = newNetwork(t, n+1) // the extra host is for clones
	} else {
		t.Log("namespaces are not available: running on loopback, without network and disk faults")
	}
	for i := range n {
		c.nodes = append(c.nodes, &node{c: c, index: i, seed: fmt.Sprint(c.name, " node ", i)})
	}
	for i := range n + 1 {
		if !durable {
			break
		}
		if err := os.Mkdir(c.disk(i), 0o700); err != nil {
			t.Fatal(err)
		}
		if netlab.Private() {
			if err := syscall.Mount("tmpfs", c.disk(i), "tmpfs", 0, diskSizeOption); err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { syscall.Unmount(c.disk(i), syscall.MNT_DETACH) })
		}
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.kill()
		}
	})
	return c
}

// newNetwork creates a network of n hosts that is closed when the test finishes.
func newNetwork(t testing.TB, n int) *netlab.Network {
	t.Helper()
	w, err := netlab.New(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	return w
}

func (c *cluster) disk(i int) string  { return filepath.Join(c.dir, fmt.Sprint("disk", i)) }
func (c *cluster) store(i int) string { return filepath.Join(c.disk(i), "store") }

// logf appends a line to the timeline.
func (c *cluster) logf(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	fmt.Fprintf(c.timeline, "%8.3f %s\n", time.Since(c.startTime).Seconds(), fmt.Sprintf(format, args...))
}

// peer returns the identity of a node.
func (c *cluster) peer(i int) id.PeerID {
	digest := id.Of(c.nodes[i].identity())
	return id.PeerIDOf(ed25519.NewKeyFromSeed(digest[:]))
}

// startAll starts all nodes and waits until the cluster is healthy.
func (c *cluster) startAll() {
	c.t.Helper()
	for _, n := range c.nodes {
		if err := n.start(); err != nil {
			c.t.Fatal(err)
		}
	}
	c.mustBeHealthy()
}

// mustBeHealthy waits until the cluster is healthy, and fails the test on timeout.
func (c *cluster) mustBeHealthy() {
	c.t.Helper()
	if err := c.awaitHealthy(c.t.Context(), testTimeout); err != nil {
		c.t.Fatal(err)
	}
}

// leader returns the node that claims to lead the group in the highest term, or -1.
func (c *cluster) leader(group int) int {
	best, term := -1, uint64(0)
	for i, n := range c.nodes {
		if st := n.status(); st != nil && st[group].IsLeader && st[group].Term > term {
			best, term = i, st[group].Term
		}
	}
	return best
}

// awaitLeader waits until the group has a leader and returns that node.
func (c *cluster) awaitLeader(group int) int {
	c.t.Helper()
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		if i := c.leader(group); i >= 0 {
			return i
		}
	}
	c.t.Fatalf("group %s has no leader", c.names[group])
	return -1
}

// checkHealthy returns nil if every group is online, has all nodes as voters, and has the same history and leader on
// all nodes. Otherwise it describes the first difference.
func (c *cluster) checkHealthy() error {
	var first []groupStatus
	for i, n := range c.nodes {
		st := n.status()
		if st == nil {
			return fmt.Errorf("node %d does not respond", i)
		}
		if first == nil {
			first = st
		}
		for k, g := range st {
			if !g.Online || g.History != first[k].History || g.Leader != first[k].Leader || g.Voters != len(c.nodes) || g.Members != len(c.nodes) {
				return fmt.Errorf("%s on node %d: %d of %d members vote\n%s\non node 0:\n%s", c.names[k], i, g.Voters, g.Members, g.Text, first[k].Text)
			}
		}
	}
	return nil
}

// awaitHealthy waits until checkHealthy succeeds.
func (c *cluster) awaitHealthy(ctx context.Context, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for {
		err := c.checkHealthy()
		if err == nil {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("cluster not healthy after %v: %w", timeout, err)
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
