package discovery

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// joinGroups adds n groups to a node, and waits until its catalog lists them.
func joinGroups(t *testing.T, node *testNode, n int) (groups []id.ID) {
	t.Helper()
	for i := range n {
		groups = append(groups, id.Of(fmt.Sprint("g", i)))
		if err := node.AddGroup(groups[i], fmt.Sprint("name ", i)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, time.Second, "the local entry", func() bool { return len(node.Me().Groups()) == n })
	return groups
}

// Peers see all groups of a node, although its gossiped entry has at most MaxGroups.
func TestMoreGroupsThanAnEntryHolds(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.node()
		early := w.node(a)
		first := joinGroups(t, a, MaxGroups)
		groups := joinGroups(t, a, MaxJoinedGroups)
		if _, ok := errors.AsType[*LimitError](a.AddGroup(id.Of("one more"), "")); !ok {
			t.Error("a group beyond the limit was accepted")
		}
		gossiped := PeerEntry{a.signedEntry().Entry}
		if len(gossiped.Groups()) != MaxGroups || slices.ContainsFunc(first, func(g id.ID) bool { return !gossiped.HasGroup(g) }) {
			t.Errorf("the signed entry has %d groups, want exactly the first %d", len(gossiped.Groups()), MaxGroups)
		}
		peers := []*testNode{early, w.node(early)}
		want := func(listed []id.ID) {
			t.Helper()
			for _, n := range peers {
				eventually(t, 10*time.Second, fmt.Sprint(len(listed), " groups"), func() bool {
					p, _ := n.Catalog().Get(a.self)
					return len(p.Groups()) == len(listed)
				})
				last := listed[len(listed)-1]
				if in := slices.Collect(n.Catalog().InGroup(last)); len(in) != 1 || in[0].ID() != a.self || in[0].NameOf(last) == "" {
					t.Errorf("the last group has the members %v", in)
				}
			}
		}
		want(groups)
		for _, removed := range []int{10, MaxJoinedGroups - MaxGroups, MaxJoinedGroups - 5} {
			if err := a.RemoveGroups(groups[:removed]...); err != nil {
				t.Fatal(err)
			}
			want(groups[removed:])
		}
	})
}

// A node must not bootstrap a group that a peer may have.
func TestPeersWithUnknownGroups(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		a := w.node()
		a.host.Handle(protocolGroups, func(s transport.Stream) { s.Abort(link.CodeOverloaded) })
		joinGroups(t, a, MaxGroups)
		b := w.node(a)
		waitConverged(t, time.Second, a, b)
		if got := b.PeersWithUnknownGroups(); !slices.Equal(got, []PeerID{a.self}) {
			t.Errorf("while the peer does not send its list: %v", got)
		}
		a.host.Handle(protocolGroups, a.serveGroups)
		eventually(t, 5*time.Second, "the retry", func() bool { return len(b.PeersWithUnknownGroups()) == 0 })
	})
}
