package core

import (
	"reflect"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A Quiescence handles only matching pulses and responses, and wakes the engine when a peer has been silent for too
// long.
func TestQuiescenceHandlesPulses(t *testing.T) {
	t.Parallel()
	a, b, c := id.PeerID{1}, id.PeerID{2}, id.PeerID{3}
	follower := &Quiescence{Term: 7, Leader: 70, Peers: []id.PeerID{a}, limit: 5, lastHeard: make([]int, 1), members: []uint64{70}}
	leader := &Quiescence{IsLeader: true, Term: 7, Leader: 70, Peers: []id.PeerID{b, c}, limit: 5, lastHeard: make([]int, 2), members: []uint64{71, 72}}
	for name, ok := range map[string]bool{
		"of another peer":             follower.HandlePulse(b, &wire.Pulse{Member: 70, Term: 7}),
		"of another member":           follower.HandlePulse(a, &wire.Pulse{Member: 71, Term: 7}),
		"of an earlier term":          follower.HandlePulse(a, &wire.Pulse{Member: 70, Term: 6}),
		"of a later term":             follower.HandlePulse(a, &wire.Pulse{Member: 70, Term: 8}),
		"to a leader":                 leader.HandlePulse(b, &wire.Pulse{Member: 70, Term: 7}),
		"response from a non-member":  leader.HandlePulsed(a, &wire.Pulsed{Term: 7}),
		"response of a later term":    leader.HandlePulsed(b, &wire.Pulsed{Term: 8}),
		"response to a follower":      follower.HandlePulsed(a, &wire.Pulsed{Term: 7}),
		"response of an earlier term": leader.HandlePulsed(b, &wire.Pulsed{Term: 6}),
	} {
		if ok {
			t.Errorf("a pulse %s was accepted", name)
		}
	}
	for range 100 {
		if follower.Tick() || leader.Tick() {
			t.Fatal("woke up although all peers are responding")
		}
		if !follower.HandlePulse(a, &wire.Pulse{Member: 70, Term: 7}) || !leader.HandlePulsed(b, &wire.Pulsed{Term: 7}) || !leader.HandlePulsed(c, &wire.Pulsed{Term: 7}) {
			t.Fatal("a valid pulse or response was not accepted")
		}
	}
	for i := range 6 {
		leader.HandlePulsed(b, &wire.Pulsed{Term: 7})
		if late := i == 5; follower.Tick() != late || leader.Tick() != late {
			t.Fatalf("tick %d of silence, with a limit of 5: woke up at the wrong time", i+1)
		}
	}
	alone := &Quiescence{IsLeader: true, Term: 7, Leader: 70, limit: 5}
	for range 100 {
		if alone.Tick() {
			t.Fatal("a sole member woke up")
		}
	}
}

// Skip has the same effect as ticks and punctual pulses.
func TestQuiescenceSkip(t *testing.T) {
	t.Parallel()
	const ticks, silence = 1003, 3
	for _, leads := range []bool{false, true} {
		fresh := func() *Quiescence {
			return &Quiescence{IsLeader: leads, Term: 7, Leader: 70, HeartbeatTicks: 5, Peers: []id.PeerID{{1}}, limit: 10,
				wakeAt: 2000, lastHeard: make([]int, 1), contact: leaderContact{lateness: 64, age: 250}}
		}
		want, got := fresh(), fresh()
		for i := 1; i <= ticks; i++ {
			want.Tick()
			if i%5 == 0 {
				want.MarkAlive(id.PeerID{1})
			}
		}
		got.Skip(ticks, func(int) int { return silence })
		if remaining, _ := got.Deadline(); !reflect.DeepEqual(got, want) || got.Silence(0) != silence || remaining != 2000-ticks {
			t.Errorf("after Skip: %+v, want %+v", got, want)
		}
		got.Skip(20, func(int) int { return 14 })
		if got.Silence(0) != got.MaxSilence() || !got.Tick() {
			t.Errorf("a silence beyond the limit counts as %d ticks", got.Silence(0))
		}
	}
}
