package catalog

import (
	"testing"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
)

func TestLostStateTransitions(t *testing.T) {
	t.Parallel()
	p := peer(1)
	known := func() *Core {
		c := newCore()
		c.Apply(entryUpdate(p, t0, t0), t0)
		if c.MarkLost(p, t0+5000) == nil || c.NumLost() != 1 || c.LostSince(p) != t0+5000 {
			t.Fatal("the peer is not lost")
		}
		return c
	}
	c := known()
	if c.MarkLost(p, t0+6000) != nil || c.LostSince(p) != t0+5000 {
		t.Error("the peer was marked as lost twice")
	}
	if c.Len() != 1 || c.Get(p) == nil {
		t.Error("the lost peer's record was removed")
	}
	if c.MarkLost(peer(9), t0) != nil || c.MarkReachable(peer(9)) != nil || c.LostSince(peer(9)) != 0 {
		t.Error("an unknown peer was lost or found")
	}
	if c.MarkReachable(p) == nil || c.NumLost() != 0 || c.LostSince(p) != 0 || c.MarkReachable(p) != nil {
		t.Error("the lost state was not cleared")
	}

	old := entryUpdate(p, t0, t0)
	old.Heartbeat = heartbeatUpdate(p, t0, t0, t0+7000).Heartbeat
	for name, test := range map[string]struct {
		u     wire.Update
		still bool
	}{
		"a late heartbeat":             {heartbeatUpdate(p, t0, t0, t0+5500), true},
		"a fresh heartbeat":            {heartbeatUpdate(p, t0, t0, t0+5000+MaxGossipDelay), false},
		"a late change":                {entryUpdate(p, t0, t0+5500), true},
		"a fresh change":               {entryUpdate(p, t0, t0+6000), false},
		"a fresh heartbeat with entry": {old, false},
		"a new incarnation":            {entryUpdate(p, t0+1, t0+1), false},
	} {
		c := known()
		out := c.Apply(aged(test.u, t0+7000-timestamp(test.u)), t0+7000)
		if !out.Verdict.Changed() || !out.WasLost || out.Lost != test.still || (c.LostSince(p) != 0) != test.still {
			t.Errorf("%s: %+v, still lost: %v, want %v", name, out, out.Lost, test.still)
		}
	}

	c = known()
	if out := c.Apply(departureUpdate(p, t0, t0+6000), t0+6000); out.Verdict != Departed || !out.WasLost || out.Lost || c.NumLost() != 0 {
		t.Errorf("departed while lost: %+v", out)
	}
	c = known()
	if x, _ := c.Expire(t0 + purge + 1); len(x) != 1 || !x[0].WasLost || c.NumLost() != 0 {
		t.Errorf("expired while lost: %+v", x)
	}
}
