package groups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/testnet"
)

// Nodes with different keys are in different groups. The status mentions peers in other groups only as a hint, because
// the difference may be intended.
func TestStatusMentionsPeersInOtherGroups(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		a := join(t, net.Node(0), groups.KeyFrom("key"), groups.ExpectMembers(2))
		net.WaitFor("it waits alone", func() bool {
			reason := a.Status().Reason
			return strings.Contains(reason, "2 of 2 expected members") && !strings.Contains(reason, "in others")
		})
		join(t, net.Node(1), groups.KeyFrom("Key"), groups.ExpectMembers(2))
		net.WaitFor("it reports the peer in another group", func() bool {
			return strings.Contains(a.Status().Reason, "no peer is in this group, and 1 peer in others")
		})
	})
}

// An empty secret does not yield a valid key, so a missing secret cannot open a group to everyone.
func TestNoKey(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		if k := groups.KeyFrom(""); !k.IsZero() {
			t.Errorf("the empty string gives %v", k)
		}
		if _, err := groups.Join(net.Node(0), groups.KeyFrom(""), newCounter); err == nil || !strings.Contains(err.Error(), "key") {
			t.Errorf("joined with no key: %v", err)
		}
	})
}

// A voter that is reachable but rejected is not reported as unreachable.
func TestRejectedVoterIsNotUnreachable(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Nodes()...)
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, join(t, node, groups.KeyOf(v), groups.RequireTicket(v)))
		}
		net.WaitFor("both vote", func() bool { return gs[0].Status().Voters == 2 && gs[1].Status().Voters == 2 })
		if err := net.Node(1).Discovery().RemoveTicketsOf(v.Class()); err != nil {
			t.Fatal(err)
		}
		net.WaitFor("the status reports why the other is missing", func() bool {
			st := gs[0].Status()
			return !st.Online && strings.Contains(st.Reason, "no bond to "+net.Node(1).Discovery().Describe(net.Node(1).ID())+": ") && strings.Contains(st.Reason, "has no ticket of class") &&
				len(st.Missing) == 1 && strings.Contains(st.Missing[0].Why, "has no ticket of class")
		})
	})
}

// When tickets expire, the status asks for new tickets and does not suggest a recovery.
func TestTicketsExpire(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Node(0))
		v.Give(t, time.Minute, net.Node(1), net.Node(2))
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, join(t, node, groups.KeyOf(v), groups.RequireTicket(v)))
		}
		net.WaitFor("all vote", func() bool { return gs[0].Status().Voters == 3 && gs[1].Status().Online && gs[2].Status().Online })
		time.Sleep(2 * time.Minute)
		for i, want := range []string{"have a valid ticket", "this node needs a valid ticket", "this node needs a valid ticket"} {
			st := gs[i].Status()
			if st.Online || !strings.Contains(st.Reason, want) || !strings.Contains(st.Reason, "expired") || strings.Contains(st.Reason, "Recover") {
				t.Errorf("node %d: %v", i, st)
			}
		}
		v.Give(t, time.Hour, net.Node(1), net.Node(2))
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
		}
	})
}
