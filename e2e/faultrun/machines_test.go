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

// A split that lasts longer than PurgeAfter leaves no node with a peer of the other side, and the network finds
// together again.
func TestLongSplit(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 3, PurgeAfter: 7 * time.Second})
	c.startAll()
	for _, i := range []int{0, 2} {
		for _, pair := range [][2]int{{1, i}, {i, 1}} {
			if err := c.net.Cut(pair[0], pair[1]); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i, want := range []int{1, 0, 1} {
		for deadline := time.Now().Add(limit); ; time.Sleep(50 * time.Millisecond) {
			r, err := c.nodes[i].living().ask(t.Context(), request{Ask: "status"})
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
	c.note("all peers of the other side are forgotten")
	if err := c.net.Mend(); err != nil {
		t.Fatal(err)
	}
	c.mustBeWhole()
}

// Another machine in the place of a lost one is another member, and the lost one is removed.
func TestReplacedMachine(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 3, RemoveAfter: 2 * time.Second, RemoveDurableAfter: 2 * time.Second})
	c.startAll()
	h := &harm{c: c}
	for seed := range uint64(2) {
		was := []any{c.peer(0), c.peer(1), c.peer(2)}
		if err := replace(h, t.Context(), rand.New(rand.NewPCG(seed, 0))); err != nil {
			t.Fatal(err)
		}
		c.mustBeWhole()
		others := 0
		for i, peer := range was {
			if c.peer(i) != peer {
				others++
			}
		}
		if others != 1 {
			t.Errorf("%d machines were replaced, want 1", others)
		}
	}
}

// A clone and its original are told of each other, and a member whose store is an old copy is refused by its group.
func TestCopiedDisks(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 3})
	c.startAll()
	h := &harm{c: c, load: startClients(c, 10*time.Millisecond, 1), count: make(map[string]int)}
	if err := h.clone(t.Context(), c.nodes[0], time.Second, 1); err != nil {
		t.Error(err)
	}
	follower := (c.awaitLeader(register) + 1) % 3 // whose leader knows what it had acknowledged
	if err := h.oldCopy(t.Context(), c.nodes[follower], time.Second); err != nil {
		t.Error(err)
	}
	told := 0
	for what, n := range h.count {
		if strings.HasPrefix(what, "clone, ") {
			told += n
		}
	}
	if told != 1 || h.count["old copy restored, noticed by a group"] != 1 {
		t.Errorf("what came of a clone and an old copy: %v", h.count)
	}
	h.settle(t)
}
