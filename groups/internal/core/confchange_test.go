package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

func newTestChanges(peers ...id.PeerID) *changes {
	c := newChanges(newParts(peers...).changes.part)
	return &c
}

// The leader adds peers in request order, uses the latest request of each peer, and limits the queue.
func TestRequestsToJoin(t *testing.T) {
	t.Parallel()
	c := newTestChanges()
	for n := range joinsMost + 10 {
		c.join(id.PeerID{byte(n), byte(n >> 8)}, &wire.Join{Member: uint64(n + 1)})
	}
	c.join(id.PeerID{0}, &wire.Join{Member: 5000})
	if len(c.joins) != joinsMost {
		t.Errorf("%d requests are queued", len(c.joins))
	}
	for _, want := range []uint64{5000, 4, 5} {
		j, ok := c.next(func(m *wire.Join) bool { return m.Member != 2 && m.Member != 3 })
		if !ok || j.m.Member != want {
			t.Fatalf("member %d is next, want %d", j.m.Member, want)
		}
	}
	if _, ok := c.next(func(*wire.Join) bool { return false }); ok || len(c.joins) != 0 {
		t.Errorf("%d requests that do not match are still queued", len(c.joins))
	}
}

// A peer that was removed for silence may vote again only after a period of uninterrupted uptime.
func TestProbation(t *testing.T) {
	t.Parallel()
	who := id.PeerID{2}
	c := newTestChanges(who)
	c.now = time.Hour
	c.peers[who].since = c.now
	if c.onProbation(who) {
		t.Error("a peer that was never silent is on probation")
	}
	c.silence(who)
	if c.now += stableFor - 1; !c.onProbation(who) {
		t.Error("probation ended before minProbationUptime")
	}
	if c.now++; c.onProbation(who) {
		t.Error("still on probation after minProbationUptime")
	}
	c.peers[who].since = c.now
	if c.now = time.Hour + silentLately; c.onProbation(who) {
		t.Error("still on probation after probationPeriod")
	}
	c.silence(id.PeerID{3})
	if len(c.silenced) != 1 {
		t.Errorf("%d peers are remembered", len(c.silenced))
	}
}

// The leader plans after events and periodically, and is not idle while a change is pending.
func TestChangesUnderWay(t *testing.T) {
	t.Parallel()
	c := newTestChanges()
	looks := func() bool { was := c.look; c.look = false; return was }
	if looks(); c.idle() {
		t.Error("idle before the membership was found to be stable")
	}
	if c.calm = true; !c.idle() {
		t.Error("not idle although the membership is stable")
	}
	c.logged(7)
	if c.ignored(6) || !c.pending || !looks() {
		t.Error("an earlier empty entry cleared the pending change")
	}
	if !c.ignored(7) || c.pending {
		t.Error("a change that raft dropped is still pending")
	}
	c.logged(9)
	c.leave(4, true)
	c.expel(id.PeerID{4})
	if !c.unwanted(id.PeerID{4}) {
		t.Error("the expel request expired immediately")
	}
	if c.made(9, member.Op{Kind: member.Remove, Member: wire.Member{ID: 4}}); c.pending || len(c.quitting) != 0 || c.unwanted(id.PeerID{4}) {
		t.Errorf("after the removal: %+v", c)
	}
	looks()
	c.now += planEvery
	if c.tick(); looks() {
		t.Error("planned early although the membership is stable")
	}
	c.now += planCalm
	if c.tick(); !looks() {
		t.Error("did not plan after stablePlanInterval")
	}
}
