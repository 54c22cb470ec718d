//go:build linux

package faultrun

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// checkResult collects the violations that the checks find.
type checkResult struct {
	lost, duplicated, rejectedButApplied, neverSent, outOfOrder, wrongResult int // numbers of commands, by violation
	reported                                                                 int // acknowledged commands that are missing but were reported as diverged
	histories                                                                int // number of histories checked by porcupine
	violations                                                               []string
}

func (r *checkResult) violate(count *int, format string, args ...any) {
	if count != nil {
		*count++
		if *count > 5 {
			return // five examples of each kind are enough
		}
	}
	r.violations = append(r.violations, fmt.Sprintf(format, args...))
}

// finalStates waits until all nodes have the same state and returns the state of each group. The workload must have
// stopped, so that only commands with an unknown outcome can still be applied.
func (c *cluster) finalStates() (out []*groupState, err error) {
	out = make([]*groupState, len(c.names))
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	deadline := time.Now().Add(testTimeout / 3)
	for k, name := range c.names {
		for again := true; again; {
			if out[k], err = c.fetchState(ctx, 0, k); err != nil {
				return out, err
			}
			again = false
			for i := 1; i < len(c.nodes) && !again; i++ {
				b, err := c.fetchState(ctx, i, k)
				if err != nil {
					return out, err
				}
				again = !slices.Equal(b.Log, out[k].Log) || !maps.Equal(b.Cells, out[k].Cells)
				if again && time.Now().After(deadline) {
					return out, fmt.Errorf("%s: nodes 0 and %d differ: %d and %d commands", name, i, len(out[k].Log), len(b.Log))
				}
			}
		}
	}
	return out, nil
}

// fetchState returns the state of a group on node i.
func (c *cluster) fetchState(ctx context.Context, i, group int) (*groupState, error) {
	p := c.nodes[i].process()
	if p == nil {
		return nil, fmt.Errorf("node %d is dead", i)
	}
	for {
		r, err := p.send(ctx, request{Kind: "all", Group: group, Timeout: 20 * time.Second})
		if err != nil {
			return nil, fmt.Errorf("read state of node %d, group %s: %w", i, c.names[group], err)
		}
		if r.Response.All != nil {
			return r.Response.All, nil
		}
	}
}

// check verifies a client history against the final states. If forked is set, the groups may have had a split brain.
// Then the only guarantee is that each acknowledged command is in the log once or was reported as diverged.
func (c *cluster) check(history []*op, final []*groupState, forked bool) *checkResult {
	v := new(checkResult)
	c.mu.Lock()
	reported := c.diverged
	c.mu.Unlock()
	var all [numKinds][]*op
	for _, o := range history {
		all[o.Group] = append(all[o.Group], o)
	}
	for k := range numKinds {
		if !forked || !c.settings.Surface || k != counterGroup {
			reported[k] = nil // the other groups reapply all commands when they merge
		}
		v.checkLog(k, all[k], final[k], reported[k], forked)
		if !forked {
			v.checkCells(k, all[k], final[k], time.Since(c.startTime))
		}
	}
	return v
}

// checkLog verifies the final log of a group against the commands that clients sent.
func (r *checkResult) checkLog(group int, history []*op, b *groupState, reported map[uint64]bool, forked bool) {
	name := kindNames[group]
	at := make(map[uint64]int) // 1-based position in the log
	sent := make(map[uint64]*op)
	for _, o := range history {
		if !o.isRead() {
			sent[o.Command.ID] = o
		}
	}
	cells := make(map[uint32]int64)
	latest := make(map[uint64]uint64) // last command id, by client and incarnation
	for i, cmdID := range b.Log {
		o := sent[cmdID]
		if o == nil {
			r.violate(&r.neverSent, "%s: command %x at %d was never sent", name, cmdID, i+1)
			continue
		}
		if at[cmdID] > 0 {
			r.violate(&r.duplicated, "%s: %+v is in the log twice, at %d and %d", name, *o, at[cmdID], i+1)
		}
		at[cmdID] = i + 1
		if last := latest[cmdID>>32]; last >= cmdID && !forked {
			r.violate(&r.outOfOrder, "%s: %+v at %d comes after %x of the same caller", name, *o, i+1, last)
		}
		latest[cmdID>>32] = cmdID
		var want int64
		cells[o.Key], want = o.Command.apply(cells[o.Key])
		if cells[o.Key] == 0 {
			delete(cells, o.Key)
		}
		if o.Outcome == outcomeOK && !forked && (want != o.Value || o.Index != uint64(i+1)) {
			r.violate(&r.wrongResult, "%s: %+v is at %d and should have returned %d", name, *o, i+1, want)
		}
	}
	if !maps.Equal(cells, b.Cells) {
		r.violate(nil, "%s: the cells differ from a replay of the log", name)
	}
	for cmdID, o := range sent {
		switch {
		case o.Outcome == outcomeOK && at[cmdID] == 0 && reported[cmdID]:
			r.reported++
		case o.Outcome == outcomeOK && at[cmdID] == 0:
			r.violate(&r.lost, "%s: %+v was acknowledged but is not in the log", name, *o)
		case o.Outcome == outcomeNotApplied && at[cmdID] > 0:
			r.violate(&r.rejectedButApplied, "%s: %+v was reported to have no effect but is in the log at %d", name, *o, at[cmdID])
		}
	}
}

// cellOp is an operation of cellModel.
type cellOp struct {
	read  bool
	do    command
	known bool // whether value holds the result
	value int64
}

// cellModel is the sequential specification of one cell.
var cellModel = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, in, _ any) (bool, any) {
		e, now := in.(cellOp), state.(int64)
		answer := now
		if !e.read {
			now, answer = e.do.apply(now)
		}
		return !e.known || e.value == answer, now
	},
	DescribeOperation: func(in, _ any) string { return fmt.Sprintf("%+v", in) },
}

// checkCells checks the history of each cell for linearizability. A command with an unknown outcome may have taken
// effect at any time after its start if it is in the log, and is ignored otherwise. The final value of the cell is
// added as a last read.
func (r *checkResult) checkCells(group int, history []*op, b *groupState, end time.Duration) {
	in := make(map[uint64]bool, len(b.Log))
	for _, cmdID := range b.Log {
		in[cmdID] = true
	}
	cells := make(map[uint32][]porcupine.Operation)
	for _, o := range history {
		x := porcupine.Operation{
			ClientId: o.Client, Call: int64(o.Start), Return: int64(o.End),
			Input: cellOp{read: o.isRead(), do: o.Command, known: o.Outcome == outcomeOK, value: o.Value},
		}
		switch {
		case o.Outcome == outcomeOK:
		case o.isRead() || !in[o.Command.ID]:
			continue
		default:
			x.Return = int64(end)
		}
		cells[o.Key] = append(cells[o.Key], x)
	}
	for _, key := range slices.Sorted(maps.Keys(cells)) {
		ops := append(cells[key], porcupine.Operation{Call: int64(end), Return: int64(end + 1), Input: cellOp{read: true, known: true, value: b.Cells[key]}})
		r.checkLinearizable(fmt.Sprintf("%s, cell %d", kindNames[group], key), cellModel, ops)
	}
}

// checkLinearizable runs porcupine on ops, which need not be sorted.
func (r *checkResult) checkLinearizable(name string, m porcupine.Model, ops []porcupine.Operation) {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	r.histories++
	switch porcupine.CheckOperationsTimeout(m, ops, testTimeout) {
	case porcupine.Illegal:
		r.violate(nil, "%s: the history is not linearizable%s", name, explainFailure(m, ops))
	case porcupine.Unknown:
		r.violate(nil, "%s: checking %d operations timed out after %v", name, len(ops), testTimeout)
	}
}

// explainFailure describes where a history stops being linearizable. It lists the end of the longest valid order,
// followed by the operations that could come next but do not fit.
func explainFailure(m porcupine.Model, ops []porcupine.Operation) string {
	_, info := porcupine.CheckOperationsVerbose(m, ops, testTimeout)
	var longest []int
	for _, part := range info.PartialLinearizations() {
		for _, order := range part {
			if len(order) > len(longest) {
				longest = order
			}
		}
	}
	var b strings.Builder
	for _, i := range longest[max(len(longest)-8, 0):] {
		fmt.Fprintf(&b, "\n  after %s", m.DescribeOperation(ops[i].Input, nil))
	}
	left := slices.Clone(ops)
	for _, i := range longest {
		left[i].Return = 0
	}
	left = slices.DeleteFunc(left, func(o porcupine.Operation) bool { return o.Return == 0 })
	if len(left) == 0 {
		return b.String()
	}
	next := slices.MinFunc(left, func(a, b porcupine.Operation) int { return cmp.Compare(a.Return, b.Return) }).Return
	for _, o := range left {
		if o.Call <= next {
			fmt.Fprintf(&b, "\n  cannot linearize %s", m.DescribeOperation(o.Input, nil))
		}
	}
	return b.String()
}

// saveHistory writes the history and the final states to history.jsonl, for debugging a failure or a stall.
func (c *cluster) saveHistory(history []*op, final []*groupState) error {
	f, err := os.Create(filepath.Join(c.artifactDir, "history.jsonl"))
	if err != nil {
		return err
	}
	out := json.NewEncoder(f)
	for _, o := range history {
		err = errors.Join(err, out.Encode(o))
	}
	for k, b := range final {
		if b != nil {
			err = errors.Join(err, out.Encode(map[string]any{"Final": c.names[k], "State": b}))
		}
	}
	return errors.Join(err, f.Close())
}
