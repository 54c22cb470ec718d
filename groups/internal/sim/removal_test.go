package sim

import (
	"errors"
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// runShortSilence isolates one of three voters for less than the removal timeout, and crashes another voter once the
// first is back. Two of three voters are then running, so commands must commit. They cannot if the isolated voter was
// removed.
func runShortSilence(t *testing.T, seed uint64, injected core.InjectedBugs) error {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
	w.Bugs.Core = injected
	for i := range 3 {
		w.Start(i, core.Normal, 1)
	}
	if !w.Until(20*time.Second, func() bool { return w.Converged() && w.nodes[0].Status.Voters == 3 }) {
		return errors.New("the group did not form")
	}
	lead := leader(w)
	silent, dead := w.nodes[(lead.Index+1)%3], w.nodes[(lead.Index+2)%3]
	if w.Rng.IntN(2) == 0 {
		silent, dead = dead, silent
	}
	for _, n := range w.nodes {
		if n != silent {
			w.Block(n.Index, silent.Index)
			w.Block(silent.Index, n.Index)
		}
	}
	w.Run(2*time.Second + time.Duration(w.Rng.IntN(6000))*time.Millisecond)
	w.Heal()
	w.Run(200*time.Millisecond + time.Duration(w.Rng.IntN(1500))*time.Millisecond)
	if w.Rng.IntN(2) == 0 {
		dead = lead
	}
	w.Crash(dead, false)
	caller := silent
	if dead != lead && w.Rng.IntN(2) == 0 {
		caller = lead
	}
	o := &Op{ID: 1, Register: "x", Call: "1:a x 1"}
	w.Submit(caller, o, nil)
	if !w.Until(8*time.Second, func() bool { return o.Done }) || !o.OK {
		return fmt.Errorf("two of three voters are running, but no command is committed: %v", (&Scenario{World: w}).describe())
	}
	return nil
}

// A voter that is briefly silent keeps its vote and counts toward the quorum when it returns.
func TestBrieflySilentVoterIsKept(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds), sample(100)); seed++ {
		if err := runShortSilence(t, seed, core.InjectedBugs{}); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestUnsafeRemovalIsCaught checks that a leader that removes silent voters immediately is detected.
func TestUnsafeRemovalIsCaught(t *testing.T) {
	injectsBugs(t)
	caught := 0
	const n = 50
	for seed := range uint64(n) {
		if runShortSilence(t, seed, core.InjectedBugs{UnsafeRemoval: true}) != nil {
			caught++
		}
	}
	t.Logf("caught in %d of %d seeds", caught, n)
	if caught < n/4 {
		t.Errorf("detected in only %d of %d seeds", caught, n)
	}
}
