package groups_test

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// paymentWithNumber is a competing next version of payment. Its Note has a different type than in paymentWithNote.
type paymentWithNumber struct {
	From, To string
	Amount   uint32
	Note     uint32
}

func joinConflicting(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) versionedMember {
	return joinCommandLog(t, net, key, func(n int64, note string) any {
		return paymentWithNumber{"a", "b", uint32(n), uint32(len(note))}
	}, append(opts, commandsOf[paymentWithNumber]())...)
}

// If two new programs give the same new field different types, the first to join wins. The group rejects a member whose
// commands are incompatible with another member's, and calls on the rejected member report the difference.
func TestFirstOfTwoNewTypesWins(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []versionedMember{joinOld(t, net.Node(0), key)}
		mustPay(t, gs[0], 1, "")
		gs = append(gs, joinNew(t, net.Node(1), key))
		gs[1].online(t)
		late := joinConflicting(t, net.Node(2), key)
		rejected := func() {
			t.Helper()
			err := late.pay(2, "")
			wantError(t, err, groups.ErrNotApplied)
			if !strings.Contains(err.Error(), "commands are of different types: field Note is written as ") {
				t.Errorf("the error does not describe the difference: %v", err)
			}
		}
		rejected()
		gs[0].Close()
		gs[0] = joinNew(t, net.Node(0), key)
		gs[0].online(t)
		rejected()
		mustPay(t, gs[0], 3, "lunch")
		late.Close()
		gs = append(gs, joinNew(t, net.Node(2), key))
		for _, g := range gs {
			equal(t, "state", g.lines(t), "{a b 1} {a b 3 lunch}")
		}
	})
}
