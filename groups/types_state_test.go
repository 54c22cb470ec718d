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
	till struct {
		Total uint64
	}
	tillWithNotes struct {
		Total uint64
		Notes []string `json:",omitempty"`
	}
)

// register is a state machine whose state type changes along with its command type.
type teller[C, S any] struct {
	state S
	add   func(*S, C)
}

func (*teller[C, S]) Signature() id.ID { return id.Of("teller") }

func (m *teller[C, S]) Apply(_ groups.ApplyContext, cmd C) []string {
	m.add(&m.state, cmd)
	return nil
}

func (m *teller[C, S]) Query(struct{}) []string { return []string{fmt.Sprint(m.state)} }

func (m *teller[C, S]) Snapshot() (groups.View, error) {
	text, err := json.Marshal(m.state)
	return groups.BytesView(text), err
}

func (m *teller[C, S]) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&m.state) }

func tellerJoins[C, S any](t *testing.T, net *mosaik.Network, key groups.Key, add func(*S, C), command func(int64, string) C, opts []groups.Option) version {
	t.Helper()
	g, err := groups.Join(net, key, func() *teller[C, S] { return &teller[C, S]{add: add} }, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return member[C]{g, command}
}

func oldTeller(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) version {
	return tellerJoins(t, net, key, func(s *till, p payment) { s.Total += uint64(p.Amount) },
		func(n int64, _ string) payment { return payment{"a", "b", uint32(n)} }, opts)
}

func newTeller(t *testing.T, net *mosaik.Network, key groups.Key, opts ...groups.Option) version {
	add := func(s *tillWithNotes, p paymentWithNote) {
		if s.Total += p.Amount; p.Note != "" {
			s.Notes = append(slices.Clone(s.Notes), p.Note)
		}
	}
	return tellerJoins(t, net, key, add, func(n int64, note string) paymentWithNote { return paymentWithNote{"a", "b", uint64(n), note} }, opts)
}

// When both the state and the commands get a new field, old and new programs can restore each other's snapshots.
func TestStateChangesWithTheCommands(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := []version{oldTeller(t, net.Node(0), key, tight(64)), oldTeller(t, net.Node(1), key, tight(64))}
		for i := range 50 {
			paid(t, gs[i%2], 1, "")
		}
		for !gs[0].Status().LogCut {
			time.Sleep(100 * time.Millisecond)
		}
		gs = append(gs, newTeller(t, net.Node(2), key, tight(64)))
		equal(t, "what the new program reads of the old state", gs[2].lines(t), "{50 []}")
		for i := range 2 {
			gs[i].Close()
			if i == 0 { // an old program restores a snapshot of the new program
				gs[0] = oldTeller(t, net.Node(0), key, tight(64))
				equal(t, "what the old program reads of the new state", gs[0].lines(t), "{50}")
				gs[0].Close()
			}
			gs[i] = newTeller(t, net.Node(i), key, tight(64))
			gs[i].online(t)
		}
		paid(t, gs[0], 1, "lunch")
		for _, g := range gs {
			equal(t, "state", g.lines(t), "{51 [lunch]}")
			if st := g.Status(); st.Note != "" {
				t.Errorf("%s", st)
			}
		}
	})
}
