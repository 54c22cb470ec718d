//go:build linux

package faultrun

import (
	"context"
	"math/rand/v2"
	"time"
)

// nextCollectionRequest returns a random request for a collection. Maps and sets rotate their keys as the state
// machines do. The other collections have no keys.
func nextCollectionRequest(cmdID uint64, group int, key uint32, seen int64, rng *rand.Rand) request {
	c := command{ID: cmdID, Key: key, New: int64(cmdID)}
	pick := func(of ...uint8) uint8 { return of[rng.IntN(len(of))] }
	switch group {
	case collMap:
		c.Op = pick(0, 0, opSet, opUpdate, opSetTTL, opCAS, opCAS, opDelete, opTx, opTx)
	case collSet:
		c.Op, c.New = pick(0, 0, opSet, opSet, opSetTTL, opDelete, opDelete), 1
	case collCell:
		c.Op, c.Key = pick(0, 0, opSet, opCAS, opCAS, opCAS, opDelete), 0
	case collOnce:
		c.Op = pick(0, opCAS)
	case collVec:
		c.Op = pick(0, 0, opPushFirst, opPushFirst, opPushLast, opPushLast, opPopFirst, opPopFirst, opPopLast, opPopLast, opPopLast)
	case collQueue:
		c.Op = pick(0, 0, opPushLast, opPushLast, opPushLast, opPushLast, opPopFirst, opPopFirst, opPopFirst, opPopLast, opPopLast)
	}
	switch c.Op {
	case 0:
		c.Key = key
		if group == collVec || group == collQueue {
			c.Key = uint32(pick(opFirst, opLast))
		}
		return request{Kind: "read", Group: group, Key: c.Key}
	case opCAS:
		c.Old = seen
		if group == collOnce {
			c.Old = 0
		}
	case opSetTTL:
		c.Old = 100 + rng.Int64N(2000)
	case opDelete:
		c.New = 0
		if group == collCell || group == collMap && rng.IntN(2) == 0 {
			c.Old = seen
		}
	case opPushLast:
		c.Old = rng.Int64N(5)
	case opPopFirst, opPopLast:
		c.New = 0
	}
	return request{Kind: "do", Group: group, Command: c}
}

// holdLock acquires the lock, holds it for a random time, and releases it unless the process dies first.
func (w *workload) holdLock(ctx context.Context, client int, p *process, number uint64, rng *rand.Rand) {
	q := request{Kind: "do", Group: collLock, Timeout: randDuration(rng, 100*time.Millisecond, 10*time.Second), Command: command{ID: commandID(client, p, number), Op: opAcquire}}
	o := w.call(client, p, q)
	if o.Outcome == outcomeOK {
		w.releaseAfter(ctx, p, o, time.Duration(rng.ExpFloat64()*float64(leaseTime)))
	}
}

// releaseAfter releases the lease that a call has acquired. It does not wait once the process has exited.
func (w *workload) releaseAfter(ctx context.Context, p *process, acquired *op, delay time.Duration) {
	select {
	case <-time.After(delay):
	case <-p.Exited():
	case <-ctx.Done():
	}
	q := request{Kind: "do", Group: acquired.Group, Timeout: 5 * time.Second, Command: acquired.Command}
	q.Command.Op, q.Command.Old = opRelease, acquired.Value
	w.call(acquired.Client, p, q)
}
