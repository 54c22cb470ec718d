package groups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

func TestEventString(t *testing.T) {
	t.Parallel()
	one, two := id.PeerID{1}, id.PeerID{2}
	for _, c := range []struct {
		ev   groups.Event
		want string
	}{
		{groups.Event{Kind: groups.LeaderChanged, Peer: one}, "leader changed: " + one.Short()},
		{groups.Event{Kind: groups.LeaderChanged}, "leader changed: there is no leader"},
		{groups.Event{Kind: groups.WentOnline}, "went online"},
		{groups.Event{Kind: groups.WentOffline, Reason: "why"}, "went offline: why"},
		{groups.Event{Kind: groups.BondDown, Peer: two, Reason: "why"}, "bond down: " + two.Short() + ": why"},
		{groups.Event{Kind: groups.Lagged, Missed: 7}, "lagged: 7 events missed"},
		{groups.Event{Kind: groups.Merged, From: "a", Into: "b", Commands: 1}, "merged: history a with 1 command is part of b"},
		{groups.Event{Kind: groups.Diverged, From: "a", Into: "b", Commands: 2}, "divergence: 2 commands of history a not taken over into b"},
		{
			groups.Event{Kind: groups.Forked, From: "a", Into: "b", Lost: []id.PeerID{one}, Lossy: true, Reason: "why"},
			"forked: from history a, which lost 1 voter, to b; acknowledged commands may be missing: why",
		},
		{groups.Event{Kind: groups.QuorumLost, Lost: []id.PeerID{one, two}}, "quorum lost: without " + one.Short() + ", " + two.Short()},
		{groups.Event{}, "unknown event"},
	} {
		if got := c.ev.String(); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// The description of a member shows whether it votes.
func TestMemberString(t *testing.T) {
	t.Parallel()
	one := id.PeerID{1}
	for want, m := range map[string]groups.Member{
		"voter " + one.Short() + " leads":                              {Peer: one, Voter: true, Leader: true, Reachable: true},
		"voter " + one.Short():                                         {Peer: one, Voter: true, Reachable: true},
		"member " + one.Short() + " without a vote":                    {Peer: one, Reachable: true},
		"member " + one.Short() + " without a vote is not reachable":   {Peer: one},
		"voter " + one.Short() + " is not reachable, last seen 3s ago": {Peer: one, Voter: true, Leader: true, LastSeen: time.Now().Add(-3 * time.Second)},
		"voter " + one.Short() + " is connected, and its disk has confirmed no writes for 4s": {
			Peer: one, Voter: true, Reachable: true, Stalled: time.Now().Add(-4 * time.Second),
		},
	} {
		if got := m.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if st := (groups.Status{Members: []groups.Member{m}}).String(); !strings.Contains(st, "\n  "+want) {
			t.Errorf("the status does not contain %q:\n%s", want, st)
		}
	}
}
