package bond

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// Parked bonds exchange pulses without their groups, until a pulse is unexpected or late, or the peer is silent.
func TestParkedBonds(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		leader, follower := a.join(id.Of("group"), nil), b.join(id.Of("group"), nil)
		w.within(5*time.Second, "the bond", bonded(leader, follower))
		sender, receiver := leader.bond(b), follower.bond(a)
		turn := 0
		var pulses PulseBatch
		// run ticks both nodes, and returns the sinks whose peers were silent at the last tick.
		run := func(ticks int) (silent []Sink) {
			for range ticks {
				turn++
				silent = append(a.mesh.TickParked(turn, &pulses), b.mesh.TickParked(turn, &pulses)...)
				pulses.Send()
				time.Sleep(100 * time.Millisecond)
				synctest.Wait()
			}
			return silent
		}
		park := func(b *Bond, term uint64) {
			b.Park(Parking{Pulse: wire.Pulse{Member: 9, Term: term}, Sends: b == sender, Interval: 5, MaxSilence: 10, LastHeard: turn})
		}
		check := func(when string, silent, wantSilent []Sink, wantDelivered ...string) {
			t.Helper()
			if delivered := append(leader.messages(), follower.messages()...); !slices.Equal(silent, wantSilent) || !slices.Equal(delivered, wantDelivered) {
				t.Fatalf("%s: %d silent peers, delivered %q; want %d, %q", when, len(silent), delivered, len(wantSilent), wantDelivered)
			}
		}
		park(sender, 1)
		park(receiver, 1)
		check("both parked", run(50), nil)
		run(2)
		if heard := sender.Unpark(); heard != 50 {
			t.Errorf("the last response arrived at tick %d, want 50", heard)
		}
		check("one pulse is missing", run(3), nil)
		park(sender, 1)
		check("a late pulse", run(5), nil, "pulse of 9 in 1")
		park(receiver, 3)
		park(sender, 1)
		check("another term", run(5), nil, "pulse of 9 in 1", "pulse of 9 in 1")
		check("silence", run(10), []Sink{leader, follower}, slices.Repeat([]string{"pulse of 9 in 1"}, 3)...)

		b.mesh.Close()
		w.within(time.Second, "the bond is down", func() bool { return leader.bond(b) == nil })
		park(sender, 1)
		if silent := run(20); len(silent) > 0 || len(a.mesh.parked.byLink) > 0 {
			t.Errorf("a bond that is down is still parked")
		}
	})
}
