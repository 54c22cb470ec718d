package mergetest

import (
	"fmt"
	"slices"
)

// merge describes a completed merge. It decides which results are correct.
type merge struct {
	kind           kind
	shared         state   // the state at which the histories have diverged
	winner, loser  []write // the acknowledged writes since then
	settings       int     // number of settings that the loser has changed, which count as writes if its log is discarded
	winnerSettings int     // the same for the winner, whose settings a Clear could change
	afterRecovery  bool
	// uncertain is set if the winner may not know which keys it has written, because its log is compacted.
	uncertain bool
	// interrupted is set if a fault has hit the merge. A new leader takes the writes that were already replayed for its own.
	interrupted bool
	// mayDiscard is set if the loser's log may be compacted, and the loser is in memory or an operator has ordered the merge.
	mayDiscard bool
}

// result is the state after a merge, and the number of acknowledged writes that the merge has dropped.
type result struct {
	state   state
	dropped int
}

// results returns all correct results. Each write of the loser is either applied after the winner's writes, or dropped and counted.
func (m merge) results() []result {
	won, protected := m.shared, make(map[string]bool)
	for _, w := range m.winner {
		next := won.after(m.kind, w)
		if w.action != claim {
			for _, key := range append(changedKeys(won, next), w.key) {
				protected[key] = true
			}
		}
		won = next
	}
	results, discarded := []result{{state: won}}, result{won, m.settings}
	if m.afterRecovery && m.uncertain && m.settings > 0 { // The winner may have changed the same settings.
		results = append(results, discarded)
	}
	for i, w := range m.loser {
		count := 1
		if w.action == claim {
			count = 0 // the job is delivered again
		}
		discarded.dropped += count
		next := make(map[string]result)
		keep := func(r result) { next[fmt.Sprint(r)] = r }
		for _, r := range results {
			applied := r.state.after(m.kind, w)
			// A write by position may only take the item that its caller has received.
			missed := w.action.byPosition() && !r.state.has(w.key)
			undoes := m.afterRecovery && slices.ContainsFunc(changedKeys(r.state, applied), func(key string) bool { return protected[key] })
			if !missed && !undoes {
				keep(result{applied, r.dropped})
			}
			if m.mayDrop(i, protected) {
				keep(result{r.state, r.dropped + count})
			}
		}
		results = results[:0]
		for _, r := range next {
			results = append(results, r)
		}
	}
	if m.mayDiscard {
		results = append(results, discarded)
	}
	return results
}

// reversedStates returns the states that the loser may have reached if it was the winner of an attempt that a fault has interrupted.
func (m merge) reversedStates() (states []state) {
	writes := m.winner
	m.winner, m.mayDiscard = m.loser, false
	for n := range writes {
		m.loser = writes[:n+1]
		for _, r := range m.results() {
			states = append(states, r.state)
		}
	}
	return states
}

// mayDrop reports whether a replay may drop the loser's write i. protected has the keys that the winner has written or deleted.
func (m merge) mayDrop(i int, protected map[string]bool) bool {
	w, own := m.loser[i], m.winner
	if m.interrupted {
		own = slices.Concat(own, m.loser[:i])
	}
	switch {
	case w.action.byPosition():
		return true
	case !m.afterRecovery, m.kind == kindList && w.action == put:
		return false
	case m.uncertain:
		return true
	case w.action == clearAll:
		return len(own)+m.winnerSettings > 0
	default:
		return protected[w.key] || slices.ContainsFunc(own, func(x write) bool { return x.action == clearAll || x.key == w.key })
	}
}
