//go:build linux

package faultrun

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/mosaik-go/mosaik/groups"
)

// An entry expires one TTL after its write took effect, within these tolerances.
const (
	earlyTolerance = 20 * time.Millisecond // plus 0.1 % of the TTL
	lateTolerance  = time.Second
)

// collectionOp is an operation of the collection models.
type collectionOp struct {
	command
	read       bool
	known      bool // whether value and other hold the result
	value      int64
	other      int64
	version    uint64 // zero if unknown
	start, end time.Duration
	all        string // for opReadAll, the values of all elements
}

// entry is the state of one key of a map or set. The entry may have expired after minExpiry and must have expired after
// maxExpiry. Zero means never.
type entry struct {
	value                int64
	minExpiry, maxExpiry time.Duration
}

// update sets the value of an entry. The entry keeps its expiry unless it had already expired.
func (e *entry) update(d *collectionOp) {
	if e.value == 0 {
		*e = entry{}
	} else if !d.known && e.minExpiry != 0 && d.end >= e.minExpiry {
		e.maxExpiry = 0
	}
	e.value = d.New
}

// observe reports whether the operation can have seen value. If that requires the entry to have expired, observe clears
// it.
func (e *entry) observe(d *collectionOp, value int64) bool {
	switch {
	case !d.known:
		return true
	case value == e.value:
		return e.maxExpiry == 0 || d.start <= e.maxExpiry
	case value == 0 && e.minExpiry != 0 && d.end >= e.minExpiry:
		*e = entry{}
		return true
	}
	return false
}

// pairModel is the sequential specification of two cells that transactions read and write together.
var pairModel = porcupine.Model{
	Init: func() any { return [2]entry{} },
	Step: func(state, in, _ any) (bool, any) {
		d, s := in.(collectionOp), state.([2]entry)
		one, two := &s[d.Key&1], &s[d.Key&1^1]
		if !one.observe(&d, d.value) || d.Op == opTx && !two.observe(&d, d.other) {
			return false, state
		}
		if d.read {
			return true, state // a node may hide an entry a few milliseconds before its expiry is committed
		}
		found := one.value
		switch d.Op {
		case opDelete:
			if d.Old == 0 || d.Old == found {
				*one = entry{}
			}
		case opCAS:
			if d.Old == found {
				one.update(&d)
			}
		case opUpdate:
			one.update(&d)
		case opSetTTL:
			ttl := time.Duration(d.Old) * time.Millisecond
			*one = entry{d.New, d.start + ttl - ttl/1000 - earlyTolerance, d.end + ttl + lateTolerance}
		case opTx:
			*one, *two = entry{value: d.New}, entry{value: -d.New}
		default:
			*one = entry{value: d.New}
		}
		return true, s
	},
	DescribeOperation: func(in, _ any) string { return fmt.Sprintf("%+v", in) },
}

// itemSize is the size of an encoded element of a list or queue: one byte for the priority, which is zero in a list,
// and eight for the value. Elements are concatenated in a string, so that model states are comparable.
const itemSize = 9

func encodeItem(priority, value int64) string {
	return string(binary.BigEndian.AppendUint64([]byte{byte(priority)}, uint64(value)))
}

func valueAt(items string, at int) int64 {
	if at < 0 || at >= len(items) {
		return 0
	}
	return int64(binary.BigEndian.Uint64([]byte(items[at+1:])))
}

// lastOffset returns the offset of the last element of a list, or of the first element with the highest priority in a
// queue.
func lastOffset(items string, queue bool) int {
	at := len(items) - itemSize
	for queue && at >= itemSize && items[at-itemSize] == items[at] {
		at -= itemSize
	}
	return at
}

// sequence is the state of a list or queue, with the latest version that a write returned. Writes must be linearized in
// version order. That fixes the order of concurrent pushes long before their elements are popped, which keeps the
// search small.
type sequence struct {
	version uint64
	items   string
}

// sequenceModel returns the sequential specification of a list or a priority queue.
func sequenceModel(queue bool) porcupine.Model {
	return porcupine.Model{
		Init: func() any { return sequence{} },
		Step: func(state, in, _ any) (bool, any) {
			d, s := in.(collectionOp), state.(sequence)
			if d.version != 0 {
				if d.version <= s.version {
					return false, state
				}
				s.version = d.version
			}
			ok := s.apply(&d, queue)
			return ok, s
		},
		DescribeOperation: func(in, _ any) string { return fmt.Sprintf("%+v", in) },
	}
}

// apply applies an operation and reports whether its result is correct.
func (seq *sequence) apply(d *collectionOp, queue bool) bool {
	s := seq.items
	end := lastOffset(s, queue)
	remove := func(at int) {
		if at >= 0 && at < len(s) {
			seq.items = s[:at] + s[at+itemSize:]
		}
	}
	switch {
	case d.read && d.Key == opLast:
		return valueAt(s, end) == d.value
	case d.read:
		return valueAt(s, 0) == d.value
	}
	switch d.Op {
	case opPushFirst:
		seq.items = encodeItem(0, d.New) + s
	case opPushLast:
		at := len(s)
		for queue && at > 0 && s[at-itemSize] > byte(d.Old) {
			at -= itemSize
		}
		seq.items = s[:at] + encodeItem(d.Old, d.New) + s[at:]
	case opPopFirst:
		remove(0)
		return valueAt(s, 0) == d.value
	case opPopLast:
		remove(end)
		return valueAt(s, end) == d.value
	case opUnknownPop:
		if valueAt(s, 0) == d.New {
			remove(0)
			return true
		}
		remove(end)
		return valueAt(s, end) == d.New
	case opReadAll:
		return values(s) == d.all
	}
	return true
}

// Synthetic operations that the checker adds to the history of a list or queue.
const (
	opUnknownPop = iota + 200 // a call with an unknown outcome popped New
	opReadAll                 // reads all elements
)

func values(items string) string {
	var out []byte
	for at := 0; at < len(items); at += itemSize {
		out = append(out, items[at+1:at+itemSize]...)
	}
	return string(out)
}

// lockModel is the sequential specification of the lock. Its state is the fencing token of the latest holder.
var lockModel = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, in, _ any) (bool, any) {
		d, held := in.(collectionOp), state.(int64)
		if d.Op == opAcquire {
			return d.value > held, d.value
		}
		return held == d.value, held // the holder saw a valid lease
	},
	DescribeOperation: func(in, _ any) string { return fmt.Sprintf("%+v", in) },
}

// checkCollections verifies a client history against the collection models and the final states.
func (c *cluster) checkCollections(history []*op, final []*groupState) *checkResult {
	v, end := new(checkResult), time.Since(c.startTime)
	for group, name := range c.names {
		mine := slices.DeleteFunc(slices.Clone(history), func(o *op) bool { return o.Group != group })
		v.checkVersions(name, mine)
		switch group {
		case collLock:
			v.checkLinearizable(name, lockModel, lockHistory(mine, c.hostStart))
		case collEphemeral:
			v.checkEphemeral(name, mine, final[group], c.hostStart)
		case collJobs:
			v.checkJobs(name, mine, final[group])
		case collVec, collQueue:
			v.checkLinearizable(name, sequenceModel(group == collQueue), v.sequenceHistory(name, mine, final[group], end))
		default:
			pairs := pairHistories(mine, final[group], end, group != collSet)
			for _, key := range slices.Sorted(maps.Keys(pairs)) {
				v.checkLinearizable(fmt.Sprintf("%s, cells %d and %d", name, 2*key, 2*key+1), pairModel, pairs[key])
			}
		}
	}
	return v
}

// countDiverged counts the StateDiverged events in the nodes' logs, because collections do not expose group events.
func (c *cluster) countDiverged() error {
	for i := range c.nodes {
		log, err := os.ReadFile(filepath.Join(c.artifactDir, fmt.Sprintf("node%d.log", i)))
		if err != nil {
			return err
		}
		if n := bytes.Count(log, []byte(`msg="`+groups.StateDiverged.String()+`"`)); n > 0 {
			c.events[groups.StateDiverged.String()] += n
		}
	}
	return nil
}

// checkVersions verifies that a write that starts after another write has returned gets a higher version.
func (r *checkResult) checkVersions(name string, history []*op) {
	byEnd := slices.DeleteFunc(slices.Clone(history), func(o *op) bool { return o.Outcome != outcomeOK || o.Index == 0 })
	byBegin := slices.Clone(byEnd)
	slices.SortFunc(byEnd, func(a, b *op) int { return cmp.Compare(a.End, b.End) })
	slices.SortFunc(byBegin, func(a, b *op) int { return cmp.Compare(a.Start, b.Start) })
	latest := new(op)
	for _, o := range byBegin {
		for ; len(byEnd) > 0 && byEnd[0].End < o.Start; byEnd = byEnd[1:] {
			if byEnd[0].Index > latest.Index {
				latest = byEnd[0]
			}
		}
		if o.Index <= latest.Index {
			r.violate(&r.outOfOrder, "%s: %+v comes after %+v and has an earlier version", name, *o, *latest)
		}
	}
}

// observation records when calls returned a value.
type observation struct{ first, last time.Duration }

// observations returns, for each value, the earliest end and the latest start of the calls that returned it.
func observations(history []*op, final *groupState, end time.Duration) map[int64]observation {
	out := make(map[int64]observation)
	record := func(value int64, start, end time.Duration) {
		s, ok := out[value]
		if !ok {
			s = observation{end, start}
		}
		out[value] = observation{min(s.first, end), max(s.last, start)}
	}
	for _, o := range history {
		if o.Outcome == outcomeOK {
			record(o.Value, o.Start, o.End)
			record(o.Other, o.Start, o.End)
		}
	}
	for _, x := range final.Cells {
		record(x, end, end+1)
	}
	for _, x := range final.Log {
		record(int64(x), end, end+1)
	}
	delete(out, 0)
	return out
}

// operation converts a call that took effect no later than until to a model operation.
func (o *op) operation(until time.Duration) porcupine.Operation {
	d := collectionOp{command: o.Command, read: o.isRead(), known: o.Outcome == outcomeOK, value: o.Value, other: o.Other, start: o.Start, end: until, version: o.Index}
	d.Key = o.Key
	return porcupine.Operation{ClientId: o.Client, Call: int64(o.Start), Return: int64(until), Input: d}
}

// pairHistories returns the history of each pair of cells. If unique is set, no two writes have the same value, so a
// write with an unknown outcome took effect before its value was first seen. If the value was never seen, the write is
// omitted, unless it has a TTL: its expiry may explain why an earlier value disappeared.
func pairHistories(history []*op, final *groupState, end time.Duration, unique bool) map[uint32][]porcupine.Operation {
	seen := observations(history, final, end)
	out := make(map[uint32][]porcupine.Operation)
	for _, o := range history {
		x := o.operation(o.End)
		if o.Outcome == outcomeNotApplied || o.isRead() && o.Outcome != outcomeOK {
			continue
		}
		if o.Outcome == outcomeUnknown {
			x = o.operation(end + 2) // after the final read, so it may have had no effect
			if s, ok := seen[o.Command.New]; unique && o.Command.New != 0 {
				if other, also := seen[-o.Command.New]; also && (!ok || other.first < s.first) {
					s, ok = other, true
				}
				if !ok && o.Command.Op != opSetTTL {
					continue
				}
				if ok {
					x = o.operation(s.first)
				}
				if d := x.Input.(collectionOp); ok && d.Op == opCAS {
					d.known, d.value = true, d.Old
					x.Input = d
				}
			}
		}
		out[o.Key/2] = append(out[o.Key/2], x)
	}
	for pair := range out {
		for key := 2 * pair; key <= 2*pair+1; key++ {
			d := collectionOp{Key: key, read: true, known: true, value: final.Cells[key], end: end}
			out[pair] = append(out[pair], porcupine.Operation{Call: int64(end), Return: int64(end + 1), Input: d})
		}
	}
	return out
}

// sequenceHistory returns the history of a list or queue. An element that is missing but was never returned must have
// been popped by a call with an unknown outcome.
func (r *checkResult) sequenceHistory(name string, history []*op, final *groupState, end time.Duration) (out []porcupine.Operation) {
	seen := observations(history, final, end)
	popped, left := make(map[int64]*op), make(map[int64]bool)
	for _, x := range final.Log {
		left[int64(x)] = true
	}
	unknownPops := 0 // pops with an unknown outcome that are not yet accounted for
	for _, o := range history {
		pop := o.Command.Op == opPopFirst || o.Command.Op == opPopLast
		if pop && o.Outcome == outcomeUnknown {
			unknownPops++
		}
		if !pop || o.Outcome != outcomeOK || o.Value == 0 {
			continue
		}
		if popped[o.Value] != nil {
			r.violate(&r.duplicated, "%s: %+v and %+v popped the same element", name, *popped[o.Value], *o)
		}
		popped[o.Value] = o
	}
	for _, o := range history {
		push := !o.isRead() && o.Command.New != 0
		s, was := seen[o.Command.New]
		switch {
		case o.Outcome == outcomeOK:
			out = append(out, o.operation(o.End))
		case o.Outcome == outcomeUnknown && push && was:
			out = append(out, o.operation(s.first))
		default:
			continue
		}
		if push && popped[o.Command.New] == nil && !left[o.Command.New] {
			unknownPops--
			d := collectionOp{Op: opUnknownPop, New: o.Command.New}
			out = append(out, porcupine.Operation{Call: int64(max(o.Start, s.last)), Return: int64(end), Input: d})
		}
	}
	if unknownPops < 0 {
		r.violate(nil, "%s: %d more elements are missing than calls can have popped", name, -unknownPops)
	}
	var all []byte
	for _, x := range final.Log {
		all = binary.BigEndian.AppendUint64(all, x)
	}
	return append(out, porcupine.Operation{Call: int64(end), Return: int64(end + 1), Input: collectionOp{command: command{Op: opReadAll}, all: string(all)}})
}

// lockHistory returns the acquisitions of the lock and the times at which holders last saw a valid lease. start is the
// hostTime at which the run started.
func lockHistory(history []*op, start time.Duration) (out []porcupine.Operation) {
	for _, o := range history {
		switch {
		case o.Command.Op == opAcquire && o.Outcome == outcomeOK:
			out = append(out, o.operation(o.End))
		case o.Command.Op == opRelease && o.Value != 0:
			at := time.Duration(o.Value) - start
			d := collectionOp{command: o.Command, known: true, value: o.Command.Old}
			out = append(out, porcupine.Operation{ClientId: o.Client, Call: int64(at), Return: int64(at + 1), Input: d})
		}
	}
	return out
}
