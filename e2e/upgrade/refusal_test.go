//go:build linux

package upgrade

import (
	"fmt"
	"strings"
	"testing"
)

// What the current release says about a peer of refusedRelease, and what that release says about the current one.
var (
	currentAdvice = []string{"a release before v0.15", "stop all nodes"}
	refusedAdvice = []string{"update the older program"}
)

// expectRefusedWrites checks that the writes of a node fail with all parts of an advice, and that it is not online.
func expectRefusedWrites(t *testing.T, n *node, writes int, advice []string) {
	t.Helper()
	for range writes {
		line := n.Ask("push refused")
		for _, text := range advice {
			if !strings.HasPrefix(line, "error ") || !strings.Contains(line, text) {
				t.Fatalf("a write at %s must fail with %q: %s", n.name, text, line)
			}
		}
	}
	if st := n.status(); st.Online {
		t.Fatalf("%s is online: %+v", n.name, st)
	}
}

// expectNoBootstrap checks that a node without data, which could bootstrap alone, waits and gives the advice.
func expectNoBootstrap(t *testing.T, n *node, advice []string) {
	t.Helper()
	// Together, the writes wait longer than a node remembers a peer that does not return.
	expectRefusedWrites(t, n, 3, advice)
	if st := n.status(); st.History != "" {
		t.Fatalf("%s has bootstrapped a queue: %+v", n.name, st)
	}
}

// expectQueue checks that all servers have the keys in the given history.
func (c *cluster) expectQueue(history string, keys []string) {
	c.t.Helper()
	for _, n := range c.servers {
		expectKeys(c.t, n, keys)
		if st := n.status(); st.History != history {
			c.t.Errorf("the history of %s has changed from %s to %s", n.name, history, st.History)
		}
	}
}

// TestEarlierReleaseIsRefused starts an empty node beside a release that it cannot talk to. It then follows the advice
// of that node.
func TestEarlierReleaseIsRefused(t *testing.T) {
	c := newCluster(t, refusedRelease)
	keys := []string{"a", "b", "c"}
	for i, n := range c.servers {
		n.retry([]string{"push ", "Enqueue ", "push "}[i] + keys[i])
	}
	history := c.servers[0].status().History

	empty := c.start(currentRelease, "empty", true, "-expect=1")
	expectNoBootstrap(t, empty, currentAdvice)

	for _, n := range append(c.servers, empty) {
		n.stop()
	}
	for _, n := range c.servers {
		n.start(currentRelease)
	}
	c.awaitHealthy()
	c.expectQueue(history, keys)
}

// TestEarlierReleaseReturns upgrades two of three servers, and the third returns with its store and the earlier
// release. Later, an empty node of that release arrives. Each must wait until it is upgraded.
func TestEarlierReleaseReturns(t *testing.T) {
	needPrograms(t, refusedRelease)
	c := emptyCluster(t)
	c.hosts = newHosts(t, 4)
	for i := range 3 {
		n := c.newNode(fmt.Sprint("server", i), true)
		n.moveToHost(i)
		n.start(refusedRelease)
		c.servers = append(c.servers, n)
	}
	c.awaitHealthy()
	upgraded, late := c.servers[:2], c.servers[2]
	late.retry("push a")
	late.retry("Enqueue b")
	history := late.status().History
	for _, n := range c.servers {
		n.stop()
	}
	for _, n := range upgraded {
		n.start(currentRelease)
	}
	upgraded[0].retry("push c")

	late.start(refusedRelease)
	for _, text := range currentAdvice {
		c.awaitLine(upgraded[0].logFile, text)
	}
	expectRefusedWrites(t, late, 1, []string{"not applied"})
	c.awaitLine(late.logFile, refusedAdvice[0])
	if st := late.status(); st.History != history || st.Len != 2 {
		t.Fatalf("%s must keep two jobs in the history %s: %+v", late.name, history, st)
	}

	// The store must open whole while no peer could supply a missing job.
	for _, n := range c.servers {
		n.stop()
	}
	late.start(currentRelease)
	c.await(func() error {
		if st := late.status(); st.History != history || st.Len != 2 {
			return fmt.Errorf("%s must have two jobs in the history %s: %+v", late.name, history, st)
		}
		return nil
	})
	for _, n := range upgraded {
		n.start(currentRelease)
	}
	c.awaitHealthy()
	ask[any](late, "push d")

	// That release waits only for rejected peers whose addresses it was given.
	empty := c.newNode("empty", true, "-expect=1")
	empty.moveToHost(3)
	empty.start(refusedRelease)
	expectNoBootstrap(t, empty, refusedAdvice)
	empty.stop()
	empty.start(currentRelease)
	c.servers = append(c.servers, empty)
	c.awaitHealthy()
	c.expectQueue(history, []string{"a", "b", "c", "d"})
}
