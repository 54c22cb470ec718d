//go:build linux

package faultrun

import (
	"strings"
	"testing"
	"time"
)

// The collection checker must detect each kind of violation.
func TestCheckCollections(t *testing.T) {
	t.Parallel()
	start, hostStart := time.Now().Add(-time.Hour), hostTime()-time.Hour
	next := uint64(0)
	do := func(start, end int, c command, outcome string, value int64) *op {
		next++
		c.ID = next
		return &op{Client: int(next), Command: c, Key: c.Key, Outcome: outcome, Value: value, Index: next,
			Start: time.Duration(start) * time.Millisecond, End: time.Duration(end) * time.Millisecond}
	}
	read := func(start, end int, key uint32, value int64) *op {
		o := do(start, end, command{Key: key}, outcomeOK, value)
		o.Command, o.Index = command{}, 0
		return o
	}
	tx := func(o *op, other int64) *op { o.Other = other; return o }
	at := func(version uint64, o *op) *op { o.Index = version; return o }
	held := func(token int64, until int) *op {
		return at(0, do(until+1, until+2, command{Op: opRelease, Old: token}, outcomeOK, int64(hostStart)+int64(until)*int64(time.Millisecond)))
	}
	type cells = map[uint32]int64
	push := func(start, end int, priority, x int64) *op {
		return do(start, end, command{Op: opPushLast, Old: priority, New: x}, outcomeOK, 0)
	}
	taken := func(start, end int, x, attempt int64) *op {
		return at(0, tx(do(start, end, command{Op: opClaimJob}, outcomeOK, x), attempt))
	}
	ends := func(start, end int, x int64) *op {
		return at(0, do(start, end, command{Op: opCompleteJob, Old: x}, outcomeOK, 0))
	}
	pop := func(start, end int, x int64) *op { return do(start, end, command{Op: opPopFirst}, outcomeOK, x) }
	owned := func(start int, key uint32, token int64) *op {
		return at(0, do(start, start+1, command{Op: opAcquire, Key: key, New: token}, outcomeOK, token))
	}
	stillRead := func(history ...*op) []*op {
		for start := 2100; start <= 2400; start += 100 {
			history = append(history, read(start, start+1, 1, 7))
		}
		return history
	}
	ownedUntil := func(until int, key uint32, token int64) *op {
		o := held(token, until)
		o.Key, o.Command.New = key, token
		return tx(o, o.Value)
	}
	for _, c := range []struct {
		name    string
		group   int
		history []*op
		final   groupState
		want    string
	}{
		{"swapped", collMap, []*op{do(0, 1, command{Op: opSet, New: 5}, outcomeOK, 0), do(2, 3, command{Op: opCAS, Old: 5, New: 6}, outcomeOK, 5)}, groupState{Cells: cells{0: 6}}, ""},
		{"swap lost", collMap, []*op{do(0, 1, command{Op: opSet, New: 5}, outcomeOK, 0), do(2, 3, command{Op: opCAS, Old: 5, New: 6}, outcomeOK, 5)}, groupState{Cells: cells{0: 5}}, "not linearizable"},
		{"half a transaction", collMap, []*op{do(0, 1, command{Op: opTx, New: 5}, outcomeOK, 0)}, groupState{Cells: cells{0: 5}}, "not linearizable"},
		{"transaction on stale values", collMap, []*op{do(0, 1, command{Op: opTx, New: 5}, outcomeOK, 0), tx(do(2, 3, command{Op: opTx, New: 6}, outcomeOK, 5), 0)}, groupState{Cells: cells{0: 6, 1: -6}}, "not linearizable"},
		{"transaction with unknown outcome applied", collMap, []*op{do(0, 1, command{Op: opTx, New: 5}, outcomeUnknown, 0), read(5, 6, 1, 0), read(7, 8, 1, -5)}, groupState{Cells: cells{0: 5, 1: -5}}, ""},
		{"expired", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), read(400, 401, 0, 5), read(600, 601, 0, 0)}, groupState{}, ""},
		{"expired too early", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), read(400, 401, 0, 0)}, groupState{}, "not linearizable"},
		{"expired too late", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), read(4000, 4001, 0, 5)}, groupState{}, "not linearizable"},
		{"updated, then expired", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), do(2, 3, command{Op: opUpdate, New: 6}, outcomeOK, 5),
			do(4, 5, command{Op: opCAS, Old: 6, New: 7}, outcomeOK, 6), read(600, 601, 0, 0)}, groupState{}, ""},
		{"update lost the TTL", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), do(2, 3, command{Op: opUpdate, New: 6}, outcomeOK, 5),
			read(4000, 4001, 0, 6)}, groupState{Cells: cells{0: 6}}, "not linearizable"},
		{"expired, then updated", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), do(600, 601, command{Op: opUpdate, New: 6}, outcomeOK, 0),
			read(4000, 4001, 0, 6)}, groupState{Cells: cells{0: 6}}, ""},
		{"update with unknown outcome near expiry", collMap, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 5}, outcomeOK, 0), do(600, 601, command{Op: opUpdate, New: 6}, outcomeUnknown, 0),
			read(4000, 4001, 0, 6)}, groupState{Cells: cells{0: 6}}, ""},
		{"expired entry reappears", collSet, []*op{do(0, 1, command{Op: opSetTTL, Old: 500, New: 1}, outcomeOK, 0), do(600, 601, command{Op: opDelete}, outcomeOK, 0), read(700, 701, 0, 1)}, groupState{}, "not linearizable"},
		{"version decreases", collCell, []*op{at(90, do(0, 1, command{Op: opSet, New: 5}, outcomeOK, 0)), at(80, do(2, 3, command{Op: opSet, New: 6}, outcomeOK, 5))}, groupState{Cells: cells{0: 6}}, "earlier version"},
		{"once stored twice", collOnce, []*op{do(0, 1, command{Op: opCAS, New: 5}, outcomeOK, 0), do(2, 3, command{Op: opCAS, New: 6}, outcomeOK, 0)}, groupState{Cells: cells{0: 6}}, "not linearizable"},
		{"popped once", collVec, []*op{push(0, 1, 0, 5), push(2, 3, 0, 6), pop(4, 5, 5)}, groupState{Log: []uint64{6}}, ""},
		{"popped twice", collVec, []*op{push(0, 1, 0, 5), pop(2, 3, 5), pop(4, 5, 5)}, groupState{}, "popped the same element"},
		{"missing without a pop", collVec, []*op{push(0, 1, 0, 5)}, groupState{}, "more elements are missing"},
		{"pop with unknown outcome", collVec, []*op{push(0, 1, 0, 5), do(2, 3, command{Op: opPopLast}, outcomeUnknown, 0)}, groupState{}, ""},
		{"element reappears after pop with unknown outcome", collVec, []*op{push(0, 1, 0, 5), do(2, 3, command{Op: opPopLast}, outcomeUnknown, 0), read(4, 5, opFirst, 0), read(6, 7, opFirst, 5)}, groupState{}, "not linearizable"},
		{"by priority", collQueue, []*op{push(0, 1, 3, 5), push(2, 3, 1, 6), push(4, 5, 3, 7), pop(6, 7, 6), do(8, 9, command{Op: opPopLast}, outcomeOK, 5)}, groupState{Log: []uint64{7}}, ""},
		{"priority violated", collQueue, []*op{push(0, 1, 3, 5), push(2, 3, 1, 6), pop(4, 5, 5)}, groupState{Log: []uint64{6}}, "not linearizable"},
		{"wrong final order", collVec, []*op{push(0, 1, 0, 5), push(2, 3, 0, 6)}, groupState{Log: []uint64{6, 5}}, "not linearizable"},
		{"held in turn", collLock, []*op{do(0, 1, command{Op: opAcquire}, outcomeOK, 7), held(7, 50), do(0, 60, command{Op: opAcquire}, outcomeOK, 8), held(8, 100)}, groupState{}, ""},
		{"held by two", collLock, []*op{do(0, 1, command{Op: opAcquire}, outcomeOK, 7), held(7, 50), at(0, do(30, 40, command{Op: opAcquire}, outcomeOK, 8))}, groupState{}, "not linearizable"},
		{"fencing token reused", collLock, []*op{do(0, 1, command{Op: opAcquire}, outcomeOK, 7), do(30, 40, command{Op: opAcquire}, outcomeOK, 7)}, groupState{}, "not linearizable"},
		{"owned in turn", collEphemeral, []*op{owned(0, 1, 7), owned(5, 2, 8), owned(6, 1, 0), read(9, 10, 1, 7), ownedUntil(50, 1, 7), read(2000, 2001, 1, 7), owned(2100, 1, 9)}, groupState{}, ""},
		{"two owners", collEphemeral, []*op{owned(0, 0, 7), owned(30, 0, 8), ownedUntil(50, 0, 7)}, groupState{}, "not linearizable"},
		{"entry of a live owner missing", collEphemeral, []*op{owned(0, 1, 7), read(9, 10, 1, 0), ownedUntil(50, 1, 7)}, groupState{}, "live owner"},
		{"entry outlives its owner", collEphemeral, stillRead(owned(0, 1, 7), ownedUntil(50, 1, 7)), groupState{}, "outlived"},
		{"entry read after an outage", collEphemeral, []*op{owned(0, 1, 7), ownedUntil(50, 1, 7), read(4000, 9000, 1, 7)}, groupState{}, ""},
		{"entry outlives a killed owner", collEphemeral, stillRead(owned(0, 1, 7), do(50, 51, command{Op: opRelease, Key: 1, Old: 7, New: 7}, outcomeUnknown, 0)), groupState{}, "outlived"},
		{"entry in the final state", collEphemeral, []*op{owned(0, 1, 7), do(50, 51, command{Op: opRelease, Key: 1, Old: 7, New: 7}, outcomeUnknown, 0), read(2400, 2401, 2, 0)}, groupState{Cells: cells{1: 7}}, "final state"},
		{"entry without an owner renewed", collEphemeral, stillRead(do(0, 1, command{Op: opAcquire, Key: 1, New: 7}, outcomeUnknown, 0), read(9, 10, 1, 7)), groupState{}, "outlived"},
		{"jobs in turn", collJobs, []*op{push(0, 1, 0, 5), taken(2, 3, 5, 1), taken(2500, 2501, 5, 2), ends(2600, 2601, 5), push(0, 1, 0, 6)}, groupState{Log: []uint64{6}}, ""},
		{"job with two workers", collJobs, []*op{push(0, 1, 0, 5), taken(2, 3, 5, 1), taken(1000, 1001, 5, 2)}, groupState{Log: []uint64{5}}, "still held"},
		{"job lost", collJobs, []*op{push(0, 1, 0, 5), taken(2, 3, 5, 1)}, groupState{}, "never completed"},
		{"completed job claimed again", collJobs, []*op{push(0, 1, 0, 5), taken(2, 3, 5, 1), ends(4, 5, 5), taken(3000, 3001, 5, 2)}, groupState{}, "had completed"},
		{"job completed twice", collJobs, []*op{push(0, 1, 0, 5), taken(2, 3, 5, 1), ends(4, 5, 5), ends(6, 7, 5)}, groupState{}, "completed the same job"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cluster := &cluster{startTime: start, hostStart: hostStart, names: collectionNames[:]}
			final := make([]*groupState, numCollections)
			for k := range final {
				final[k] = new(groupState)
			}
			final[c.group] = &c.final
			for _, o := range c.history {
				o.Group = c.group
			}
			all := strings.Join(cluster.checkCollections(c.history, final).violations, "; ")
			if c.want == "" && all != "" || !strings.Contains(all, c.want) {
				t.Errorf("got %q, want %q", all, c.want)
			}
		})
	}
}

// A client holds the lock while its process is alive and its lease is valid. The rest of the lease counts as a stall.
func TestLockHeldTimes(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	c := &cluster{startTime: time.Now().Add(-time.Hour), hostStart: hostTime() - time.Hour}
	for name, x := range map[string]struct {
		seen  time.Duration // when the lease was last valid; zero means never
		start time.Duration // start of the release call
		err   error
		want  time.Duration // expected last sample time
	}{
		"released":         {900 * ms, 901 * ms, nil, 900 * ms},
		"lost":             {700 * ms, 901 * ms, nil, 700 * ms},
		"killed":           {0, 800 * ms, errExited, 800 * ms},
		"lost immediately": {0, 800 * ms, nil, 500 * ms},
	} {
		free := &op{Group: collLock, Command: command{Op: opRelease, Old: 7}, Start: x.start}
		if x.seen != 0 {
			free.Value = int64(c.hostStart + x.seen)
		}
		if x.err != nil {
			free.Err = x.err.Error()
		}
		w := &workload{c: c, history: []*op{{Group: collLock, Command: command{Op: opAcquire}, Outcome: outcomeOK, Value: 7, End: 500 * ms}, free}}
		got := w.lockHeldTimes()
		if first, last := got[0], got[len(got)-1]; first != 500*ms || last != x.want || len(got) > 6 {
			t.Errorf("%s: held from %v to %v, want to %v", name, first, last, x.want)
		}
	}
}
