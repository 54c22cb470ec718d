package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// The leader ignores requests to expel a connected or unknown member. It removes a disconnected member immediately, and
// requests expire quickly.
func TestExpel(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a", "b", "c")
	var leader, requester, other *testNode
	for _, n := range c.nodes {
		switch {
		case n.eng.isLeader():
			leader = n
		case requester == nil:
			requester = n
		default:
			other = n
		}
	}
	r := leader.eng
	expel := func(g wire.HistoryID, peerID id.PeerID) {
		r.Receive(c.now, requester.peer, &wire.Expel{HistoryID: g, Peer: peerID})
		leader.flush()
	}
	gone := func() bool { return !r.table.Has(other.peer) }
	expel(r.historyID, other.peer)
	expel(r.historyID, leader.peer)
	expel(r.historyID, id.PeerID{9})
	expel(wire.HistoryID{9}, other.peer)
	if len(r.confChanger.expelled) > 2 {
		t.Errorf("the leader keeps %d expel requests", len(r.confChanger.expelled))
	}
	if c.runUntil(3*time.Second, gone) || r.table.Len() != 3 {
		t.Fatalf("a connected member was removed: %d are left", r.table.Len())
	}
	c.unbond(leader, other, true)
	if c.runUntil(3*time.Second, gone) {
		t.Fatal("an expired request was granted")
	}
	expel(r.historyID, other.peer)
	if !c.runUntil(2*time.Second, gone) {
		t.Fatal("a disconnected member was not removed")
	}
}
