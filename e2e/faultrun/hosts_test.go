//go:build linux

package faultrun

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// During a partition that outlasts PurgeAfter, the nodes purge all peers on the other side. They must still reconnect
// after it heals.
func TestReconnectAfterLongPartition(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 3, PurgeAfter: 7 * time.Second})
	c.startAll()
	for _, i := range []int{0, 2} {
		for _, pair := range [][2]int{{1, i}, {i, 1}} {
			if err := c.net.Block(pair[0], pair[1]); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i, want := range []int{1, 0, 1} {
		for deadline := time.Now().Add(testTimeout); ; time.Sleep(50 * time.Millisecond) {
			r, err := c.nodes[i].process().send(t.Context(), request{Kind: "status"})
			if err != nil {
				t.Fatal(err)
			}
			if r.Peers == want {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("node %d knows %d peers, want %d", i, r.Peers, want)
			}
		}
	}
	c.logf("all peers of the other side are purged")
	if err := c.net.Heal(); err != nil {
		t.Fatal(err)
	}
	c.mustBeHealthy()
}

// A replacement host joins as a new member, and the lost member is removed.
func TestReplacedHostJoinsAsNewMember(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 3, RemoveAfter: 2 * time.Second, RemoveDurableAfter: 2 * time.Second})
	c.startAll()
	fi := &faultInjector{c: c}
	for seed := range uint64(2) {
		was := []any{c.peer(0), c.peer(1), c.peer(2)}
		if err := replaceHost(fi, t.Context(), rand.New(rand.NewPCG(seed, 0))); err != nil {
			t.Fatal(err)
		}
		c.mustBeHealthy()
		others := 0
		for i, peer := range was {
			if c.peer(i) != peer {
				others++
			}
		}
		if others != 1 {
			t.Errorf("%d hosts were replaced, want 1", others)
		}
	}
}

// A clone or its original detects the duplicate identity, and a member whose store was rolled back joins again.
func TestClonedAndRolledBackDisksAreDetected(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 3})
	c.startAll()
	fi := &faultInjector{c: c, load: startClients(c, 10*time.Millisecond, 1), count: make(map[string]int)}
	rng := rand.New(rand.NewPCG(1, 0))
	original, err := fi.pickFollower(rng)
	for deadline := time.Now().Add(testTimeout); err != nil; original, err = fi.pickFollower(rng) { // each node leads a group
		if err := transferLeadership(fi, t.Context(), rng); err != nil || time.Now().After(deadline) {
			t.Fatalf("every node still leads a group: %v", err)
		}
		c.mustBeHealthy()
	}
	if err := fi.clone(t.Context(), c.nodes[original], time.Second, 1); err != nil {
		t.Error(err)
	}
	follower := (c.awaitLeader(registerGroup) + 1) % 3 // its leader knows what it has acknowledged
	advance := func() {
		for range 100 {
			fi.load.mustWrite(t, c.nodes[follower], registerGroup)
		}
	}
	if err := fi.rollBack(t.Context(), c.nodes[follower], advance); err != nil {
		t.Error(err)
	}
	reported := 0
	for what, n := range fi.count {
		if strings.HasPrefix(what, "clone, ") {
			reported += n
		}
	}
	if reported != 1 || fi.count["old copy restored, detected by a peer"] != 1 {
		t.Errorf("unexpected outcomes of a clone and a rollback: %v", fi.count)
	}
	fi.finishAndCheck(t)
}
