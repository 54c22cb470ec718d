package sim

import (
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// One of two voters on disk wants to leave and waits for the other one, which is just starting. That one remembers that
// it is the only voter now, whenever it crashes.
func TestLeaveWhileOtherStarts(t *testing.T) {
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		w := New(seed, Network{Delay: time.Millisecond})
		for i := range 2 {
			w.Disks[i] = w.newDisk()
			w.Start(i, core.Normal, 2)
		}
		if !w.Until(40*time.Second, func() bool { return w.Whole() && w.nodes[0].Status.Voters == 2 }) {
			t.Fatalf("seed %d: the group did not form", seed)
		}
		w.Crash(w.nodes[0], false)
		goes := w.nodes[1]
		goes.do(func() { goes.eng.RequestLeave(goes.clock()) })
		w.Run(time.Duration(w.Rng.IntN(5000)) * time.Millisecond)
		w.Start(0, core.Normal, 2)
		if !w.Until(60*time.Second, func() bool { return goes.Left }) {
			t.Fatalf("seed %d: it cannot leave", seed)
		}
		goes.wipe()
		w.Crash(goes, false)
		w.Run(time.Second)
		w.Crash(w.nodes[0], false)
		w.Start(0, core.Normal, 2)
		if !w.Until(20*time.Second, func() bool { st := w.nodes[0].Status; return st != nil && st.Online }) {
			t.Errorf("seed %d: the one that stayed does not go on: %q", seed, w.nodes[0].Status.Reason)
		}
	}
}
