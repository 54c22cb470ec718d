package sim

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// hashState hashes the current state, which takes a random time.
func (n *Node) hashState(task *core.HashTask) {
	result := core.HashResult{Hash: (&snapshot{state: n.State, log: n.Log}).hash()}
	n.w.After(time.Duration(n.w.Rng.Int64N(int64(500*time.Millisecond))), func() {
		n.do(func() { n.eng.Hashed(n.clock(), task.ID, result) })
	})
}

// recordComparisons records the results of the last flush. It panics if states differ although no bug was injected, so
// that every scenario checks for false reports.
func (n *Node) recordComparisons() {
	for _, c := range n.out.Comparisons {
		n.Comparison = c
		n.w.tracef("%v compared: %+v", n, *c)
		if c.Diverged() && n.w.Bugs == (Bugs{}) && !n.w.corrupted {
			panic(fmt.Sprintf("%v at %v, seed %d: states diverged: %+v", n, n.w.now, n.w.seed, *c))
		}
	}
}

// Corrupt changes the node's state without a command, like a state machine that is not deterministic.
func (n *Node) Corrupt() {
	n.State["corrupt"] = n.String()
	n.w.corrupted = true
}
