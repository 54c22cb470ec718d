package core

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// All members classify a member by its bond and its hello. The leader also considers how long it has been silent.
func TestMemberView(t *testing.T) {
	t.Parallel()
	const now = time.Hour
	peerID, history := id.PeerID{2}, wire.HistoryID{7}
	hello := func(change func(*wire.Hello)) *peer {
		h := &wire.Hello{HistoryID: history, Member: 22, Nonce: 2}
		if change != nil {
			change(h)
		}
		return &peer{up: true, lastSeen: now, hello: h}
	}
	for name, x := range map[string]struct {
		link    *peer
		durable bool
		change  func(*membership)

		here, known, dead bool
		healthy, out      bool // the leader's view; out means that the member should be removed
	}{
		"never seen":                 {out: true},
		"connected":                  {link: hello(nil), here: true, known: true, healthy: true},
		"connected, silent for long": {link: &peer{up: true, lastSeen: now - 2*time.Second, hello: hello(nil).hello}, here: true, known: true},
		"connected, no hello":        {link: &peer{up: true, lastSeen: now}, here: true},
		"about to enter the history": {link: hello(func(h *wire.Hello) { h.HistoryID = wire.HistoryID{} }), here: true, known: true},
		"in another history":         {link: hello(func(h *wire.Hello) { h.HistoryID = wire.HistoryID{8} }), dead: true, out: true},
		"restarted":                  {link: hello(func(h *wire.Hello) { h.Member, h.Nonce = 23, 3 }), dead: true, out: true},
		"rejoined under a new ID":    {link: hello(func(h *wire.Hello) { h.Member = 23 }), dead: true, out: true},
		"away for a moment":          {link: &peer{lastSeen: now - time.Second}},
		"away for long":              {link: &peer{lastSeen: now - 11*time.Second}, out: true},
		"away for long, on disk":     {link: &peer{lastSeen: now - 11*time.Second}, durable: true},
		"left":                       {link: &peer{lastSeen: now}, change: func(m *membership) { m.departed = map[uint64]bool{22: true} }, out: true},
		"sent Farewell":              {link: &peer{lastSeen: now}, change: func(m *membership) { m.deadMembers = map[uint64]string{22: "said farewell"} }, dead: true, out: true},
		"its process has exited":     {link: &peer{lastSeen: now}, change: func(m *membership) { m.exited = map[uint64]bool{2: true} }, dead: true, out: true},
		"process exited, on disk":    {link: &peer{lastSeen: now}, durable: true, change: func(m *membership) { m.exited = map[uint64]bool{2: true} }},
	} {
		r := newBareReplica()
		m := &r.membership
		m.now, m.historyID, m.cfg.DurableRemoval = now, history, time.Minute
		if x.link != nil {
			m.peers[peerID] = x.link
		}
		m.table = member.NewTable([]wire.Member{{ID: m.self, Peer: m.cfg.Self}, {ID: 22, Peer: peerID, Nonce: 2, Durable: x.durable}}, member.NewSessions(0))
		if x.change != nil {
			x.change(m)
		}
		view := m.view()
		if me := view[0]; !me.Reachable || !me.Confirmed || me.Dead != "" {
			t.Errorf("%s: this member sees itself as %+v", name, me)
		}
		got := view[1]
		healthy, out := r.monitor.health(m.table.Get(22))
		if got.Reachable != x.here || got.Confirmed != x.known || (got.Dead != "") != x.dead || healthy != x.healthy || out != x.out {
			t.Errorf("%s: %+v, healthy %v, to be removed %v", name, got, healthy, out)
		}
	}
}
