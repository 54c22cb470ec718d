package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

func newTestConfChanger(peers ...id.PeerID) *confChanger {
	c := newConfChanger(newBareReplica(peers...).confChanger.component)
	return &c
}

// The leader adds peers in request order, uses the latest request of each peer, and limits the queue.
func TestJoinRequestQueue(t *testing.T) {
	t.Parallel()
	c := newTestConfChanger()
	for n := range maxJoinRequests + 10 {
		c.queueJoin(id.PeerID{byte(n), byte(n >> 8)}, &wire.Join{Member: uint64(n + 1)})
	}
	c.queueJoin(id.PeerID{0}, &wire.Join{Member: 5000})
	if len(c.joins) != maxJoinRequests {
		t.Errorf("%d requests are queued", len(c.joins))
	}
	for _, want := range []uint64{5000, 4, 5} {
		j, ok := c.nextJoin(func(m *wire.Join) bool { return m.Member != 2 && m.Member != 3 })
		if !ok || j.m.Member != want {
			t.Fatalf("member %d is next, want %d", j.m.Member, want)
		}
	}
	if _, ok := c.nextJoin(func(*wire.Join) bool { return false }); ok || len(c.joins) != 0 {
		t.Errorf("%d requests that do not match are still queued", len(c.joins))
	}
}

// A peer that was removed for silence may vote again only after a period of uninterrupted uptime.
func TestProbation(t *testing.T) {
	t.Parallel()
	peerID := id.PeerID{2}
	c := newTestConfChanger(peerID)
	c.now = time.Hour
	c.peers[peerID].upSince = c.now
	if c.onProbation(peerID) {
		t.Error("a peer that was never silent is on probation")
	}
	c.startProbation(peerID)
	c.now += minProbationUptime - 1
	if !c.onProbation(peerID) {
		t.Error("probation ended before minProbationUptime")
	}
	c.now++
	if c.onProbation(peerID) {
		t.Error("still on probation after minProbationUptime")
	}
	c.peers[peerID].upSince = c.now
	c.now = time.Hour + probationPeriod
	if c.onProbation(peerID) {
		t.Error("still on probation after probationPeriod")
	}
	c.startProbation(id.PeerID{3})
	if len(c.probation) != 1 {
		t.Errorf("%d peers are remembered", len(c.probation))
	}
}

// The leader plans after events and periodically, and is not idle while a change is pending.
func TestConfChangerTracksPendingChange(t *testing.T) {
	t.Parallel()
	c := newTestConfChanger()
	planned := func() bool { was := c.planDue; c.planDue = false; return was }
	planned()
	if c.idle() {
		t.Error("idle before the membership was found to be stable")
	}
	c.stable = true
	if !c.idle() {
		t.Error("not idle although the membership is stable")
	}
	c.onAppended(7)
	if c.onDropped(6) || !c.pending || !planned() {
		t.Error("an earlier empty entry cleared the pending change")
	}
	if !c.onDropped(7) || c.pending {
		t.Error("a change that raft dropped is still pending")
	}
	c.onAppended(9)
	c.setLeaving(4, true)
	c.expel(id.PeerID{4})
	if !c.isExpelled(id.PeerID{4}) {
		t.Error("the expel request expired immediately")
	}
	c.onApplied(9, member.Op{Kind: member.Remove, Member: wire.Member{ID: 4}})
	if c.pending || len(c.leaving) != 0 || c.isExpelled(id.PeerID{4}) {
		t.Errorf("after the removal: %+v", c)
	}
	planned()
	c.now += planInterval
	c.tick()
	if planned() {
		t.Error("planned early although the membership is stable")
	}
	c.now += stablePlanInterval
	c.tick()
	if !planned() {
		t.Error("did not plan after stablePlanInterval")
	}
}
