//go:build linux

package upgrade

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestRollOutUnderLoad replaces six nodes one at a time while they use a group, a map, jobs, a log, a stream and a
// function. Some values, items and jobs have 4 MiB. One server is rolled back halfway, and is upgraded again. The
// caller and both handlers are behind symmetric NATs, so the servers relay their calls and items. No call may fail, and
// each server must have every acknowledged write.
func TestRollOutUnderLoad(t *testing.T) {
	needPrograms(t, previousRelease)
	roles := []string{"server", "server", "server", "handler", "caller", "handler"}
	c := emptyCluster(t, "-compact")
	c.hosts = newHosts(t, len(roles), 3, 4, 5)
	var nodes []*node
	for i, role := range roles {
		n := c.newNode(fmt.Sprint(role, i), role == "server", "-role", role)
		n.moveToHost(i)
		n.start(previousRelease)
		nodes = append(nodes, n)
	}
	c.servers = nodes[:3]
	caller := nodes[4]
	settle := func() {
		t.Helper()
		for _, n := range nodes {
			n.retry("ready")
		}
		c.awaitHealthy(nodes[3:]...)
	}
	// awaitProgress waits until each kind of call has succeeded again, and the caller has reached both handlers through relays.
	awaitProgress := func() {
		t.Helper()
		before := c.counts()
		c.await(func() error {
			now := c.counts()
			if now["failed"] > 0 {
				t.Fatal(c.failures())
			}
			for _, kind := range []string{"group", "map", "jobs", "log", "call", "item-handler3", "item-handler5"} {
				if now[kind] < before[kind]+20 {
					return fmt.Errorf("no progress of %s: %v", kind, now)
				}
			}
			for _, kind := range []string{"large-map", "large-jobs", "large-log"} {
				if now[kind] == before[kind] {
					return fmt.Errorf("no progress of %s: %v", kind, now)
				}
			}
			if relayed := ask[int](caller, "relayed"); relayed < 2 {
				return fmt.Errorf("the caller has %d relayed peers", relayed)
			}
			return nil
		})
	}
	settle()
	for _, n := range nodes {
		ask[any](n, "load")
	}
	for _, step := range []struct {
		node int
		to   release
	}{
		{0, currentRelease}, {3, currentRelease}, {1, currentRelease}, {4, currentRelease},
		{0, previousRelease},
		{2, currentRelease}, {0, currentRelease}, {5, currentRelease},
	} {
		i := step.node
		awaitProgress()
		nodes[i].stop()
		if roles[i] == "handler" {
			journal := c.read(c.journal())
			last := strings.Fields(journal[strings.LastIndex(journal, "sending-"+nodes[i].name):])[1]
			c.awaitLine(c.journal(), "item-"+nodes[i].name+" "+last)
		}
		nodes[i].start(step.to)
		settle()
		ask[any](nodes[i], "load")
	}
	awaitProgress()

	for _, n := range nodes {
		ask[any](n, "pause")
	}
	acknowledged := c.counts()
	if acknowledged["failed"] > 0 {
		t.Error(c.failures())
	}
	t.Log(acknowledged)
	want := make(map[string]int)
	for _, kind := range []string{"group", "map", "jobs", "log", "large-map", "large-jobs", "large-log"} {
		want[kind] = acknowledged[kind]
	}
	for _, n := range c.servers {
		c.await(func() error {
			if stored := ask[map[string]int](n, "totals"); !maps.Equal(stored, want) {
				return fmt.Errorf("%s has stored %v, want %v", n.name, stored, want)
			}
			return nil
		})
	}
}

// moveToHost makes the node run on a host with its own registry. It finds its peers through the first three hosts.
func (n *node) moveToHost(i int) {
	c := n.c
	n.host, n.env = i, []string{
		"MOSAIK_REACH=internet", "MOSAIK_SECRET=the secret of this network",
		"MOSAIK_REGISTRY=" + filepath.Join(c.dir, fmt.Sprint("registry", i)),
		"MOSAIK_PEERS=" + strings.Join([]string{c.hosts.Addr(0), c.hosts.Addr(1), c.hosts.Addr(2)}, ","),
	}
}

// newHosts returns n hosts, of which some are behind symmetric NATs.
func newHosts(t *testing.T, n int, behindNAT ...int) *netlab.Network {
	t.Helper()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	hosts, err := netlab.New(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(hosts.Close)
	for _, i := range behindNAT {
		if err := hosts.AddNAT(i, true); errors.Is(err, netlab.ErrNoNAT) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	return hosts
}

// counts returns how many lines of the journal start with each word.
func (c *cluster) counts() map[string]int {
	counts := make(map[string]int)
	for line := range strings.Lines(c.read(c.journal())) {
		counts[strings.Fields(line)[0]]++
	}
	return counts
}

// failures returns the lines of the journal that report a failed call or a lost item.
func (c *cluster) failures() (text string) {
	for line := range strings.Lines(c.read(c.journal())) {
		if strings.HasPrefix(line, "failed ") {
			text += line
		}
	}
	return text
}
