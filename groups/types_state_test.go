package groups_test

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// The state types of two versions of a program. The new field is omitted while it is empty, so both write the same
// bytes.
type (
	registerState struct {
		Total uint64
	}
	registerStateWithNotes struct {
		Total uint64
		Notes []string `json:",omitempty"`
	}
)

// register is a state machine whose state type changes along with its command type.
type register[C, S any] struct {
	state S
	add   func(*S, C)
}

func (*register[C, S]) Signature() id.ID { return id.Of("register") }

func (reg *register[C, S]) Apply(_ groups.ApplyContext, cmd C) []string {
	reg.add(&reg.state, cmd)
	return nil
}

func (reg *register[C, S]) Query(struct{}) []string { return []string{fmt.Sprint(reg.state)} }

func (reg *register[C, S]) Snapshot() (groups.View, error) {
	text, err := json.Marshal(reg.state)
	return groups.BytesView(text), err
}

func (reg *register[C, S]) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&reg.state) }

func joinRegister[C, S any](t *testing.T, net *mosaik.Network, key groups.Key, add func(*S, C), command func(int64, string) C, opts []groups.Option) versionedMember {
	t.Helper()
	g, err := groups.Join(net, key, func() *register[C, S] { return &register[C, S]{add: add} }, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return typedMember[C]{g, command}
}

func joinOldRegister(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) versionedMember {
	return joinRegister(t, net, key, func(s *registerState, p payment) { s.Total += uint64(p.Amount) },
		func(n int64, _ string) payment { return payment{"a", "b", uint32(n)} }, opts)
}

func joinNewRegister(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) versionedMember {
	add := func(s *registerStateWithNotes, p paymentWithNote) {
		s.Total += p.Amount
		if p.Note != "" {
			s.Notes = append(slices.Clone(s.Notes), p.Note)
		}
	}
	return joinRegister(t, net, key, add, func(n int64, note string) paymentWithNote { return paymentWithNote{"a", "b", uint64(n), note} }, opts)
}

// When both the state and the commands get a new field, old and new programs can restore each other's snapshots.
func TestStateChangesWithTheCommands(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []versionedMember{joinOldRegister(t, net.Node(0), key, smallRetention(64)), joinOldRegister(t, net.Node(1), key, smallRetention(64))}
		for i := range 50 {
			mustPay(t, gs[i%2], 1, "")
		}
		for !gs[0].Status().LogCut {
			time.Sleep(100 * time.Millisecond)
		}
		gs = append(gs, joinNewRegister(t, net.Node(2), key, smallRetention(64)))
		equal(t, "what the new program reads of the old state", gs[2].lines(t), "{50 []}")
		for i := range 2 {
			gs[i].Close()
			if i == 0 { // an old program restores a snapshot of the new program
				gs[0] = joinOldRegister(t, net.Node(0), key, smallRetention(64))
				equal(t, "what the old program reads of the new state", gs[0].lines(t), "{50}")
				gs[0].Close()
			}
			gs[i] = joinNewRegister(t, net.Node(i), key, smallRetention(64))
			gs[i].online(t)
		}
		mustPay(t, gs[0], 1, "lunch")
		for _, g := range gs {
			equal(t, "state", g.lines(t), "{51 [lunch]}")
			if st := g.Status(); st.Note != "" {
				t.Errorf("%s", st)
			}
		}
	})
}
