//go:build linux

package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRolloutOfSharedState upgrades a state machine whose state only the current release can save exactly.
func TestRolloutOfSharedState(t *testing.T) {
	c := newCluster(t, previousRelease, "-compact", "-book")
	a, b, last := c.servers[0], c.servers[1], c.servers[2]
	placed := 0
	// fill places orders until the members have taken snapshots and compacted their logs.
	fill := func(n *node) {
		for range 150 {
			placed++
			n.retry(fmt.Sprint("order ", placed))
			time.Sleep(15 * time.Millisecond) // markers are at least a second apart
		}
	}
	orders := func(n *node) []int {
		t.Helper()
		n.retry("orders")
		ids := ask[[]int](n, "orders")
		if len(ids) != placed {
			t.Fatalf("%s has %d of %d orders", n.name, len(ids), placed)
		}
		return ids
	}
	verify := func() {
		t.Helper()
		c.awaitHealthy()
		for _, n := range c.servers {
			orders(n)
			n.retry("verify-book")
			if report := ask[string](n, "verify-book"); report != "" {
				t.Fatalf("%s: %s", n.name, report)
			}
		}
	}
	restart := func(n *node, r release) {
		n.stop()
		n.start(r)
		verify()
	}
	fill(a)
	restart(a, currentRelease)
	fill(a)
	restart(b, currentRelease)
	fill(b)

	// The others restart while the last old member is down, so they cannot see its release. It then needs their snapshot.
	last.Kill()
	for _, n := range []*node{a, b} {
		n.stop()
	}
	a.start(currentRelease)
	b.start(currentRelease)
	fill(a)
	last.start(previousRelease)
	verify()
	restart(a, previousRelease) // a rollback reads the snapshot of the current release
	restart(a, currentRelease)
	restart(last, currentRelease)

	first := placed
	fill(a)
	for _, n := range c.servers {
		restart(n, currentRelease)
		if ids := orders(n)[first:]; slices.Min(ids) < 0 {
			t.Errorf("%s has restored copies after the roll-out: %v", n.name, ids)
		}
	}
	// An old node that joins now needs a snapshot in its own format.
	late := c.start(previousRelease, "late", false)
	orders(late)
	if report := late.Ask("verify-book"); strings.Contains(report, "diverged") {
		t.Error(report)
	}

	logs, _ := filepath.Glob(filepath.Join(t.ArtifactDir(), "*.log"))
	var all string
	for _, file := range logs {
		all += c.read(file)
	}
	if !strings.Contains(all, "fetched the state") {
		t.Error("no member has fetched a snapshot")
	}
	for line := range strings.Lines(all) {
		if strings.Contains(line, "level=ERROR") || strings.Contains(line, "cannot write a snapshot") {
			t.Error(line)
		}
	}
}
