//go:build linux

package faultrun

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

const (
	ephemeralKeys  = 3
	overwrittenKey = 0 // the only key that clients overwrite and delete without owning it

	// removalTime is the time allowed for committing the write that removes an expired entry.
	removalTime = 250 * time.Millisecond
)

// doEphemeral writes to the map of ephemeral entries. opAcquire stores New, and returns zero if the key exists.
func (cs *collectionSet) doEphemeral(ctx context.Context, c command) (response, groups.Index, error) {
	switch c.Op {
	case opRelease:
		return cs.release(ctx, c)
	case opDelete:
		return valueResult(cs.ephemeral.Delete(ctx, c.Key))
	case opSetTTL:
		return valueResult(cs.ephemeral.Put(ctx, c.Key, c.New, collections.TTL(time.Duration(c.Old)*time.Millisecond)))
	}
	lease, ok, err := cs.ephemeral.PutEphemeral(ctx, c.Key, c.New)
	if !ok {
		return response{}, 0, err
	}
	return cs.hold(c, lease), 0, nil
}

// useEphemeral makes one random call. It releases a new entry in the background, so that a node can own several.
func (w *workload) useEphemeral(ctx context.Context, client int, p *process, number uint64, rng *rand.Rand) {
	cmdID, key := commandID(client, p, number), rng.Uint32N(ephemeralKeys)
	q := request{Kind: "do", Group: collEphemeral, Timeout: 5 * time.Second, Command: command{ID: cmdID, Op: opAcquire, Key: key, New: int64(cmdID)}}
	switch n := rng.IntN(50); {
	case n == 0:
		q.Command.Op, q.Command.Key = opDelete, overwrittenKey
	case n == 1:
		q.Command.Op, q.Command.Key, q.Command.Old = opSetTTL, overwrittenKey, 100
	case n < 6:
		q.Timeout = randDuration(rng, time.Microsecond, 5*time.Millisecond) // causes unknown outcomes
	case n < 28:
		q.Kind, q.Key, q.Command = "read", key, command{}
	}
	o := w.call(client, p, q)
	if o.Command.Op == opAcquire && o.Outcome == outcomeOK && o.Value != 0 {
		delay := time.Duration(rng.ExpFloat64() * float64(leaseTime))
		w.wg.Go(func() { w.releaseAfter(ctx, p, o, delay) })
	}
}

// checkEphemeral verifies that each key has one live owner at a time, and that an entry exists while its owner is live and
// for at most one lease afterwards. start is the hostTime at which the run started.
func (r *checkResult) checkEphemeral(name string, history []*op, final *groupState, start time.Duration) {
	var end time.Duration // The final state is read after this time.
	for _, o := range history {
		end = max(end, o.End)
	}
	for key := range uint32(ephemeralKeys) {
		var reads, writes []*op
		for _, o := range history {
			switch {
			case o.Key != key:
			case !o.isRead():
				writes = append(writes, o)
			case o.Outcome == outcomeOK:
				reads = append(reads, o)
			}
		}
		r.checkLifetimes(name, reads, writes, final, start, end)
		granted := slices.DeleteFunc(writes, func(o *op) bool { return o.Value == 0 })
		r.checkLinearizable(fmt.Sprintf("%s, key %d", name, key), lockModel, lockHistory(granted, start))
	}
}

// checkLifetimes compares the successful reads of one key and the final state with the lifetimes of the key's owners.
func (r *checkResult) checkLifetimes(name string, reads, writes []*op, final *groupState, start, end time.Duration) {
	seen := observations(reads, final, end)
	releases := make(map[int64]*op) // by the value of the entry
	for _, o := range writes {
		if o.Command.Op == opRelease {
			releases[o.Command.New] = o
		}
	}
	for _, put := range writes {
		if put.Command.Op != opAcquire {
			continue
		}
		value := put.Command.New
		release := releases[value]
		var ended time.Duration
		switch {
		case release == nil: // The caller got no lease, but its write may have been applied after the call.
			ended = max(put.End, seen[value].first)
		case release.Other == 0: // The process exited.
			ended = release.End
		default:
			ended = time.Duration(release.Other) - start
		}
		if excess := visibleAfter(reads, value, ended+leaseTime); excess > removalTime {
			r.violate(nil, "%s: the entry of %+v outlived its owner by a lease and %v with a quorum", name, *put, excess)
		}
		if excess := end - ended - leaseTime; value != 0 && final.Cells[put.Key] == value && excess > removalTime {
			r.violate(nil, "%s: the entry of %+v is in the final state, and outlived its owner by a lease and %v", name, *put, excess)
		}
		if release == nil || put.Key == overwrittenKey {
			continue
		}
		for _, read := range reads {
			if release.Value != 0 && read.Start > put.End && read.End < time.Duration(release.Value)-start && read.Value != value {
				r.violate(nil, "%s: %+v missed the entry of the live owner %+v", name, *read, *put)
			}
		}
	}
}

// visibleAfter returns for how long the reads that started after a time kept returning a value. reads must be in the order
// of their completion. Nothing can remove an entry during an outage, so the time counts from the first response. A long gap
// between two responses may be another outage, and counts only in part.
func visibleAfter(reads []*op, value int64, from time.Duration) (total time.Duration) {
	const maxGap = removalTime / 2
	var previous *op
	for _, read := range reads {
		if read.Start <= from || read.Value != value {
			continue
		}
		if previous != nil {
			total += min(read.End-previous.End, maxGap)
		}
		previous = read
	}
	return total
}
