package bond

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// The bonds on a link share its echoes, but each bond has its own silence, also while it is parked.
func TestContact(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		a, b := w.node(), w.node()
		bondOf := func(group string) *Bond {
			local, remote := a.join(id.Of(group), nil), b.join(id.Of(group), nil)
			w.within(5*time.Second, "the bond", bonded(local, remote))
			return local.bond(b)
		}
		active, parked, silent := bondOf("active"), bondOf("parked"), bondOf("silent")
		if age := silent.Echo(); age != Never {
			t.Errorf("before the first response, the echo is %v old", age)
		}
		pulse := wire.Pulse{Member: 9, Term: 2} // testSink responds in even terms
		parked.Park(Parking{Pulse: pulse, Sends: true, Interval: 5, MaxSilence: 10})
		var pulses PulseBatch
		for turn := 1; turn <= 22; turn++ {
			a.mesh.TickParked(turn, &pulses)
			if turn%7 == 0 {
				pulses.Add(active, pulse)
			}
			if turn%5 == 0 {
				active.Echo()
			}
			pulses.Send()
			time.Sleep(100 * time.Millisecond)
			synctest.Wait()
		}
		if got, want := [3]int{active.SilentTicks(), parked.SilentTicks(), silent.SilentTicks()}, [3]int{1, 2, 22}; got != want {
			t.Errorf("the bonds were silent for %v ticks, want %v", got, want)
		}
		if age := silent.Echo(); age != 300*time.Millisecond {
			t.Errorf("the echo is %v old, want 300ms", age)
		}
	})
}
