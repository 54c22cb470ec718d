package groups_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/testnet"
)

// joinWithTickets joins a group on every node that requires tickets from all issuers.
func joinWithTickets(t *testing.T, net *testnet.Sim, issuers ...tickettest.Issuer) (gs []*counterGroup) {
	t.Helper()
	var opts []groups.Option
	for _, i := range issuers {
		opts = append(opts, groups.RequireTicket(i))
	}
	for _, node := range net.Nodes() {
		gs = append(gs, join(t, node, groups.KeyFrom("ticketed"), opts...))
	}
	return gs
}

// wantBonds waits until each member has the given number of bonds, and checks the numbers again after 3 s.
func wantBonds(t *testing.T, gs []*counterGroup, want ...int) {
	t.Helper()
	count := func() (n []int) {
		for _, g := range gs {
			n = append(n, len(g.Bonds()))
		}
		return n
	}
	for started := time.Now(); !slices.Equal(count(), want); time.Sleep(10 * time.Millisecond) {
		if time.Since(started) > 8*time.Second {
			t.Fatalf("the members have %d bonds after 8 s, want %d", count(), want)
		}
	}
	time.Sleep(3 * time.Second)
	if got := count(); !slices.Equal(got, want) {
		t.Errorf("the members have %d bonds after 3 s more, want %d", got, want)
	}
}

// Only members with a ticket that the validator accepts can bond. The status reports why the other peers are rejected.
//
// spec: groups/auth/jwt_authorized_peers_can_bond
//
// defects: 26, 93
func TestRequireTicket(t *testing.T) {
	simulated(t, 6, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Node(0), net.Node(1))
		v.Give(t, -time.Hour, net.Node(2))
		tickettest.New("another").Give(t, time.Hour, net.Node(4))
		stolen := net.Node(0).Discovery().Catalog().Local().Tickets()[0]
		if err := net.Node(5).Discovery().AddTicket(stolen); err != nil {
			t.Fatal(err)
		}
		gs := joinWithTickets(t, net, v)
		wantBonds(t, gs, 1, 1, 0, 0, 0, 0)
		want := map[groups.PeerID]string{
			net.Node(2).ID(): "the token has expired",
			net.Node(3).ID(): "has no ticket of class",
			net.Node(4).ID(): "signed with another key",
			net.Node(5).ID(): "bound to another peer",
		}
		for _, r := range gs[0].Status().Refused {
			if reason, ok := want[r.Peer]; !ok || !strings.Contains(r.Reason, reason) {
				t.Errorf("node %d is rejected because %s, want %q", net.IndexOf(r.Peer), r.Reason, reason)
			}
			delete(want, r.Peer)
		}
		if len(want) > 0 {
			t.Errorf("the status lacks the rejections %q", slices.Sorted(maps.Values(want)))
		}
	})
}

// A bond is closed when either side's ticket is removed.
//
// spec: groups/auth/bond_terminated_on_jwt_ticket_revocation
//
// defects: 93
func TestTicketIsRemoved(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Nodes()...)
		gs := joinWithTickets(t, net, v)
		wantBonds(t, gs, 1, 1)
		if err := net.Node(1).Discovery().RemoveTicketsOf(v.Class()); err != nil {
			t.Fatal(err)
		}
		if err := node.Of(net.Node(0)).Agent.ApplyEntry(node.Of(net.Node(1)).Agent.MarshalEntry()); err != nil {
			t.Fatal(err)
		}
		wantBonds(t, gs, 0, 0)
	})
}

// Validators with equal settings give the same key, also in different processes.
//
// spec: groups/auth/group_key_derived_from_jwt_validator
func TestKeyOfValidator(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			v := tickettest.New("i")
			v.Give(t, time.Hour, node)
			gs = append(gs, join(t, node, groups.KeyOf(v), groups.RequireTicket(v)))
		}
		equal(t, "the group of an equal validator", gs[1].ID(), gs[0].ID())
		wantBonds(t, gs, 1, 1)
		if groups.KeyOf(tickettest.New("i")) == groups.KeyOf(tickettest.New("another")) {
			t.Error("different validators give the same key")
		}
	})
}

// Members that do not require the same tickets are in different groups.
//
// spec: groups/auth/mismatched_jwt_auth_config_prevents_bonding
func TestOnlyOneRequiresTickets(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Nodes()...)
		key := groups.RandomKey()
		gs := []*counterGroup{join(t, net.Node(0), key, groups.RequireTicket(v)), join(t, net.Node(1), key)}
		if gs[0].ID() == gs[1].ID() {
			t.Error("a group without the validator has the same id")
		}
		wantBonds(t, gs, 0, 0)
	})
}

// Members need a ticket for each of several validators.
//
// spec: groups/auth/multiple_ticket_validators
func TestRequireTwoTickets(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		a, b := tickettest.New("a"), tickettest.New("b")
		a.Give(t, time.Hour, net.Node(0), net.Node(1), net.Node(2))
		b.Give(t, time.Hour, net.Node(0), net.Node(1), net.Node(3))
		wantBonds(t, joinWithTickets(t, net, a, b), 1, 1, 0, 0)
	})
}

// A node whose own ticket is rejected does not bootstrap, and reports the reason. It does not block the bootstrap of
// the other nodes, which admit it once it has a valid ticket.
func TestRejectedTicketBlocksBootstrap(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Node(0), net.Node(1))
		gs := joinWithTickets(t, net, v)
		time.Sleep(time.Minute)
		wantBootstrapBlockedBy(t, gs[2].Status(), "reject this node's ticket", "has no ticket of class", "this node needs a valid ticket")
		if reason := gs[2].Status().Reason; strings.Contains(reason, "BootstrapAlone") {
			t.Errorf("the reason advises a group that no other node can join: %s", reason)
		}
		for _, g := range gs[:2] {
			if s := g.Status(); !s.Online || s.Voters != 2 {
				t.Errorf("a node whose ticket passes: %v", s)
			}
		}
		v.Give(t, time.Hour, net.Node(2))
		within(t, time.Minute, "online", gs[2].When().Online)
	})
}

// With BootstrapAlone, a node whose own ticket is rejected bootstraps a separate history, and reports the problem before
// and after. Once it has a valid ticket, the histories merge.
func TestRejectedTicketWithBootstrapAlone(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		v := tickettest.New("i")
		v.Give(t, time.Hour, net.Node(0), net.Node(1))
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, join(t, node, groups.KeyOf(v), groups.RequireTicket(v), groups.BootstrapAlone(), groups.MergeRepropose()))
		}
		rejected := func(text string) bool {
			return strings.Contains(text, "the group's validators reject its ticket") && strings.Contains(text, "has no ticket of class")
		}
		net.WaitFor("the reason", func() bool { return rejected(gs[2].Status().Reason) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := gs[2].When().Online(ctx); err == nil || !rejected(err.Error()) {
			t.Errorf("waiting for online: %v", err)
		}
		net.WaitFor("all are online", func() bool { return gs[0].Status().Online && gs[1].Status().Online && gs[2].Status().Online })
		if st := gs[2].Status(); len(st.Members) != 1 || !rejected(st.Note) || !rejected(st.String()) {
			t.Errorf("the isolated member does not report its ticket: %v", st)
		}
		for _, g := range gs[:2] {
			if st := g.Status(); strings.Contains(st.String(), "validators reject") {
				t.Errorf("a node whose ticket passes: %v", st)
			}
		}
		execute(t, gs[0], 1)
		execute(t, gs[2], 10)
		v.Give(t, time.Hour, net.Node(2))
		net.WaitFor("three voters of one history", func() bool {
			for _, g := range gs {
				if st := g.Status(); !st.Online || st.Voters != 3 || st.Note != "" || g.Committed() != 2 {
					return false
				}
			}
			return true
		})
		equal(t, "the sum", query(t, gs[1], groups.Strong).Value, 11)
		if err := net.Node(2).Discovery().RemoveTicketsOf(v.Class()); err != nil {
			t.Fatal(err)
		}
		net.WaitFor("the removed ticket is detected", func() bool {
			return rejected(gs[2].Status().Reason) && !gs[2].Status().Online && gs[0].Status().Online
		})
	})
}
