package groups_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// historian is a state machine whose result is its current history and that history's ancestors.
type historian struct {
	history string
	from    []groups.Ancestor
}

func (*historian) Signature() id.ID { return id.Of("groups test historian") }

func (h *historian) Continue(history string, from []groups.Ancestor) {
	h.history, h.from = history, from
}

func (h *historian) Apply(groups.ApplyContext, string) string { return h.Query(struct{}{}) }

func (h *historian) Query(struct{}) string {
	text := h.history
	for _, a := range h.from {
		text += fmt.Sprintf(" after %d of %s, %v", a.Commands, a.History, a.How)
	}
	return text
}

// A Historian knows its history before the first command. After a fork, both the surviving member and a joining member
// know the new history.
func TestHistorian(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := testnet.Simulated(t, 2), groups.RandomKey()
		net.DiscoverAll(t.Context())
		var gs [2]*journalGroup
		open := func(i int, node *mosaik.Network) {
			var err error
			if gs[i], err = groups.Join(node, key, func() *historian { return new(historian) }, groups.ExpectMembers(2)); err != nil {
				t.Error(err)
			}
		}
		net.OnRestart(open)
		for i, node := range net.Nodes() {
			open(i, node)
		}
		shows := func(what, want string) {
			t.Helper()
			for i, g := range gs {
				within(t, time.Minute, "online", g.When().Online)
				for _, c := range []groups.Consistency{groups.Strong, groups.Weak} {
					if r, err := g.Query(t.Context(), struct{}{}, c); err != nil || r.Value != want {
						t.Errorf("%s, node %d shows %q, want %q (%v)", what, i, r.Value, want, err)
					}
				}
			}
		}
		r, err := gs[0].Execute(t.Context(), "first")
		first := gs[0].Status().History
		if err != nil || r.Value != first {
			t.Errorf("the first command sees %q, want %q (%v)", r.Value, first, err)
		}
		net.WaitFor("both vote", func() bool { return gs[1].Status().Voters == 2 })
		shows("at first", first)

		net.Kill(1)
		net.Restart(1)
		net.WaitFor("the group continues", func() bool {
			s := gs[0].Status()
			return s.Online && s.History != first && len(s.Members) == 2
		})
		shows("after the loss of a member", fmt.Sprintf("%s after 1 of %s, %v", gs[0].Status().History, first, groups.ForkedByProof))
	})
}
