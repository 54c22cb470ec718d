package sim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// resolveConflicts plays an operator who checks the status of all nodes every few seconds, and orders the merges that it
// recommends. Without a recommendation, the operator keeps a history that has a leader, and otherwise the one with the lower ID.
func (r *splitRun) resolveConflicts() {
	r.w.After(3*time.Second, r.resolveConflicts)
	for _, n := range r.w.nodes {
		if !n.Alive || n.Status == nil {
			continue
		}
		for _, c := range n.Status.Conflicts {
			if !c.Own.HistoryID.IsZero() {
				choice := c.Own.HistoryID
				if isLower := bytes.Compare(c.HistoryID[:], choice[:]) < 0; c.Other.Led && (!c.Own.Led || isLower) {
					choice = c.HistoryID
				}
				r.inConflict = append(r.inConflict, n.Status.HistoryID, c.HistoryID)
				q := &core.Request{Kind: core.RequestMerge, History: c.HistoryID, Keep: cmp.Or(c.Keep, choice), Host: func(core.Response) {}}
				n.do(func() { n.eng.HandleRequest(n.clock(), q) })
			}
		}
	}
}

// checkDiscarded checks that a member on disk has lost its commands in a merge only by an order, and only after it has saved a copy.
func (r *splitRun) checkDiscarded() error {
	all := slices.Concat(r.past, r.w.nodes)
	for _, n := range all {
		for i, e := range n.Events {
			if e.Kind != core.EventDropped || n.disk == nil {
				continue
			}
			saved := slices.ContainsFunc(n.Events[:i], func(x core.Event) bool { return x.Kind == core.EventSaveCopy && x.From == e.From })
			if !saved {
				return fmt.Errorf("%v has dropped %v writes of %x without a copy", n, e.Dropped, e.From[:4])
			}
			lacks := func(x core.Index) bool { return r.logs[e.From][x] != "" && r.logs[e.From][x] != r.logs[e.Into][x] }
			afterRecovery := r.recovered && !r.w.NamesMergePolicy // the recovery is the order
			if lacks(e.Commands) && !slices.Contains(r.inConflict, e.From) && !afterRecovery {
				return fmt.Errorf("%v has dropped %v writes of %x without an order", n, e.Dropped, e.From[:4])
			}
		}
	}
	return nil
}
