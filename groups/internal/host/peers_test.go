package host

import (
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// When a process exits, the engine receives the nonces from the hellos of that incarnation, whether they arrived before
// or after the exit was known.
func TestProcessExitReportsNonces(t *testing.T) {
	t.Parallel()
	e := &fakeEngine{t: t}
	g := newTestGroup(t, e, new(sumMachine), GroupConfig{})
	one, two := id.PeerID{1}, id.PeerID{2}
	check := func(what string, want ...uint64) {
		t.Helper()
		if !slices.Equal(e.exited, want) {
			t.Errorf("%s: exited nonces %v, want %v", what, e.exited, want)
		}
		e.exited = nil
	}
	g.loop.recordNonce(incarnationID{one, 10}, 100)
	g.loop.recordNonce(incarnationID{one, 10}, 101) // the peer left the group and rejoined
	g.loop.recordNonce(incarnationID{two, 10}, 200)
	g.loop.processExited(incarnationID{one, 9})
	check("earlier incarnation")
	g.loop.processExited(incarnationID{one, 10})
	check("current incarnation", 100, 101)
	g.loop.processExited(incarnationID{one, 10})
	check("again")
	g.loop.recordNonce(incarnationID{one, 10}, 102)
	check("hello in flight", 102)
	g.loop.recordNonce(incarnationID{one, 11}, 103)
	g.loop.recordNonce(incarnationID{one, 10}, 104)
	check("next incarnation")
	g.loop.processExited(incarnationID{two, 11})
	g.loop.recordNonce(incarnationID{two, 11}, 201)
	check("exit before the first hello", 201)
	for i := range 2 * maxPeerProcesses {
		g.loop.recordNonce(incarnationID{id.PeerID{3, byte(i), byte(i >> 8)}, 1}, 1)
	}
	if len(*g.loop.processes) > maxPeerProcesses {
		t.Errorf("%d processes are remembered", len(*g.loop.processes))
	}
}

// A member without a bond may run any release, and a peer with a bond may join.
func TestMembersSupport(t *testing.T) {
	t.Parallel()
	self, member, joiner := id.PeerID{1}, id.PeerID{2}, id.PeerID{3}
	current := BondInfo{Peer: member, Version: 20}
	for name, c := range map[string]struct {
		bonds        []BondInfo
		online, want bool
	}{
		"an upgraded member":  {[]BondInfo{current}, true, true},
		"an older member":     {[]BondInfo{{Peer: member, Version: 19}}, true, false},
		"an unreached member": {nil, true, false},
		"an older joiner":     {[]BondInfo{current, {Peer: joiner, Version: 19}}, true, false},
		"an offline group":    {[]BondInfo{current}, false, false},
	} {
		g, s := new(Group), &State{Bonds: c.bonds}
		g.cfg.Engine.Self, s.Online, s.Members = self, c.online, []core.Member{{Peer: self}, {Peer: member}}
		g.state.current.Store(s)
		if got := g.MembersSupport(20); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
