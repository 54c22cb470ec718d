//go:build linux

package faultrun

import (
	"context"
	"errors"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// The collections that nodes run if settings.Collections is set.
const (
	collMap = iota
	collSet
	collCell
	collOnce
	collVec
	collQueue
	collLock
	collJobs
	collEphemeral
	numCollections
)

var collectionNames = [numCollections]string{"map", "set", "cell", "once", "vec", "queue", "lock", "jobs", "ephemeral"}

// Operations on collections. Except for the lock operations, each returns the previous value, where zero means absent.
const (
	opSet    = iota + 100 // stores New
	opUpdate              // stores New by calling Update
	opSetTTL              // stores New with a TTL of Old milliseconds
	opCAS                 // stores New if the value is Old; a zero Old means absent
	opDelete              // deletes the value; if Old is set, only if the value is Old
	opTx                  // a transaction that stores New in this cell and -New in the other cell of the pair
	opFirst               // reads the front, or the element with the lowest priority
	opLast                // reads the back, or the element with the highest priority
	opPushFirst
	opPushLast // in a queue, pushes with priority Old
	opPopFirst
	opPopLast
	opAcquire // returns the fencing token
	opRelease // releases the lease with token Old; returns when the holder last saw a valid lease, and holder.ended
)

// leaseTime is the duration of the leases of the lock and of ephemeral entries.
const leaseTime = 2 * time.Second

// collectionSet holds the collections of a node.
type collectionSet struct {
	cells   *collections.Map[uint32, int64]
	set     *collections.Set[uint32]
	cell    *collections.Cell[int64]
	once    *collections.Once[int64]
	vec     *collections.Vec[int64]
	queue   *collections.PriorityQueue[int64, int64, int64]
	lock    *collections.Lock
	leases  sync.Map // command ID to *holder
	jobs    *collections.PriorityQueue[int64, int64, int64]
	claimed sync.Map // job value to *job, for the jobs that this node has claimed

	ephemeral *collections.Map[uint32, int64]
}

// handles returns the collections in the order of their group numbers.
func (cs *collectionSet) handles() []collectionHandle {
	return []collectionHandle{cs.cells, cs.set, cs.cell, cs.once, cs.vec, cs.queue, cs.lock, cs.jobs, cs.ephemeral}
}

type collectionHandle interface {
	Status() collections.Status
	Backup(ctx context.Context, w io.Writer) (collections.Version, error)
}

// holder continuously checks whether its lease is still valid.
type holder struct {
	lease *collections.Lease
	seen  atomic.Int64  // hostTime at which the lease was last valid
	ended time.Duration // hostTime at which the holder stopped or noticed the loss of the lease
	wg    sync.WaitGroup
	stop  context.CancelFunc
}

// hostTime returns the host's monotonic clock, which all processes share and no fault changes.
func hostTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err) // cannot fail for CLOCK_MONOTONIC
	}
	return time.Duration(t.Nano())
}

func (s *nodeSpec) openCollections(net *mosaik.Network) (*collectionSet, error) {
	cs, group := new(collectionSet), collections.WithGroup(s.options()...)
	errs := make([]error, numCollections)
	cs.cells, errs[collMap] = collections.NewMap[uint32, int64](net, "map", group)
	cs.set, errs[collSet] = collections.NewSet[uint32](net, "set", group)
	cs.cell, errs[collCell] = collections.NewCell[int64](net, "cell", group)
	cs.once, errs[collOnce] = collections.NewOnce[int64](net, "once", group)
	cs.vec, errs[collVec] = collections.NewVec[int64](net, "vec", group)
	cs.queue, errs[collQueue] = collections.NewPriorityQueue[int64, int64, int64](net, "queue", group)
	cs.lock, errs[collLock] = collections.NewLock(net, "lock", group, collections.LeaseTime(leaseTime))
	cs.jobs, errs[collJobs] = collections.NewPriorityQueue[int64, int64, int64](net, "jobs", group)
	cs.ephemeral, errs[collEphemeral] = collections.NewMap[uint32, int64](net, "ephemeral", group, collections.LeaseTime(leaseTime))
	return cs, errors.Join(errs...)
}

func (cs *collectionSet) statuses() (out []groupStatus) {
	for _, c := range cs.handles() {
		out = append(out, statusOf(c.Status().Group))
	}
	return out
}

// conditionalResult returns the previous value for a conditional write that expected old.
func conditionalResult(o collections.Outcome[int64], err error, old int64) (response, groups.Index, error) {
	if o.OK {
		return response{Value: old}, o.Version, err
	}
	return response{Value: o.Value}, o.Version, err
}

func valueResult(o collections.Outcome[int64], err error) (response, groups.Index, error) {
	return response{Value: o.Value}, o.Version, err
}

func presenceResult(present bool, version groups.Index, err error) (response, groups.Index, error) {
	if present {
		return response{Value: 1}, version, err
	}
	return response{}, version, err
}

var errInvalidRequest = errors.New("invalid request")

// call executes a request on a collection.
func (cs *collectionSet) call(ctx context.Context, q request) (a response, at groups.Index, err error) {
	switch q.Kind {
	case "do":
		return cs.do(ctx, q.Group, q.Command)
	case "read":
		a, err = cs.read(ctx, q.Group, q.Key)
	case "all":
		a, err = cs.readAll(ctx, q.Group)
	}
	return a, 0, err
}

func (cs *collectionSet) do(ctx context.Context, group int, c command) (response, groups.Index, error) {
	switch group {
	case collMap:
		return cs.doMap(ctx, c)
	case collSet:
		if c.Op == opDelete {
			o, err := cs.set.Remove(ctx, c.Key)
			return presenceResult(o.OK, o.Version, err)
		}
		var opts []collections.PutOption
		if c.Op == opSetTTL {
			opts = append(opts, collections.TTL(time.Duration(c.Old)*time.Millisecond))
		}
		o, err := cs.set.Add(ctx, c.Key, opts...)
		return presenceResult(!o.OK, o.Version, err)
	case collCell:
		switch c.Op {
		case opSet:
			return valueResult(cs.cell.Store(ctx, c.New))
		case opDelete:
			if c.Old == 0 {
				return valueResult(cs.cell.Clear(ctx))
			}
			o, err := cs.cell.CompareAndClear(ctx, c.Old)
			return conditionalResult(o, err, c.Old)
		case opCAS:
			if c.Old == 0 {
				o, err := cs.cell.StoreIfEmpty(ctx, c.New)
				return conditionalResult(o, err, 0)
			}
			o, err := cs.cell.CompareAndSwap(ctx, c.Old, c.New)
			return conditionalResult(o, err, c.Old)
		}
	case collOnce:
		o, err := cs.once.Store(ctx, c.New)
		return conditionalResult(o, err, 0)
	case collVec:
		switch c.Op {
		case opPushFirst:
			return valueResult(cs.vec.PushFront(ctx, c.New))
		case opPushLast:
			return valueResult(cs.vec.PushBack(ctx, c.New))
		case opPopFirst:
			return valueResult(cs.vec.PopFront(ctx))
		case opPopLast:
			return valueResult(cs.vec.PopBack(ctx))
		}
	case collQueue:
		return cs.doQueue(ctx, c)
	case collLock:
		return cs.doLock(ctx, c)
	case collJobs:
		return cs.doJobs(ctx, c)
	case collEphemeral:
		return cs.doEphemeral(ctx, c)
	}
	return response{}, 0, errInvalidRequest
}

func (cs *collectionSet) doMap(ctx context.Context, c command) (response, groups.Index, error) {
	switch c.Op {
	case opSet:
		return valueResult(cs.cells.Put(ctx, c.Key, c.New))
	case opSetTTL:
		return valueResult(cs.cells.Put(ctx, c.Key, c.New, collections.TTL(time.Duration(c.Old)*time.Millisecond)))
	case opUpdate:
		var a response
		o, err := cs.cells.Update(ctx, c.Key, func(was int64, _ bool) (int64, bool) { a.Value = was; return c.New, true })
		return a, o.Version, err
	case opDelete:
		if c.Old == 0 {
			return valueResult(cs.cells.Delete(ctx, c.Key))
		}
		o, err := cs.cells.CompareAndDelete(ctx, c.Key, c.Old)
		return conditionalResult(o, err, c.Old)
	case opCAS:
		if c.Old == 0 {
			o, err := cs.cells.PutIfAbsent(ctx, c.Key, c.New)
			return conditionalResult(o, err, 0)
		}
		o, err := cs.cells.CompareAndSwap(ctx, c.Key, c.Old, c.New)
		return conditionalResult(o, err, c.Old)
	case opTx:
		var a response
		version, err := cs.cells.Tx(ctx, func(tx *collections.Tx[uint32, int64]) error {
			a.Value, _ = tx.Get(c.Key)
			a.Other, _ = tx.Get(c.Key ^ 1)
			tx.Put(c.Key, c.New)
			tx.Put(c.Key^1, -c.New)
			return nil
		})
		return a, version, err
	}
	return response{}, 0, errInvalidRequest
}

func (cs *collectionSet) doQueue(ctx context.Context, c command) (response, groups.Index, error) {
	pop := cs.queue.PopMin
	switch c.Op {
	case opPushLast:
		return valueResult(cs.queue.Push(ctx, c.Old, c.New, c.New))
	case opPopFirst:
	case opPopLast:
		pop = cs.queue.PopMax
	default:
		return response{}, 0, errInvalidRequest
	}
	o, err := pop(ctx)
	return response{Value: o.Value.Value}, o.Version, err
}

func (cs *collectionSet) doLock(ctx context.Context, c command) (response, groups.Index, error) {
	if c.Op == opRelease {
		return cs.release(ctx, c)
	}
	lease, err := cs.lock.Acquire(ctx)
	if err != nil {
		return response{}, 0, err
	}
	return cs.hold(c, lease), 0, nil
}

// hold polls a lease until a command with the same ID releases it.
func (cs *collectionSet) hold(c command, lease *collections.Lease) response {
	ctx, stop := context.WithCancel(context.Background())
	h := &holder{lease: lease, stop: stop}
	h.wg.Go(func() {
		h.poll(ctx)
		h.ended = hostTime()
	})
	cs.leases.Store(c.ID, h)
	return response{Value: int64(lease.Token())}
}

func (cs *collectionSet) release(ctx context.Context, c command) (response, groups.Index, error) {
	had, ok := cs.leases.LoadAndDelete(c.ID)
	if !ok {
		return response{}, 0, errInvalidRequest
	}
	h := had.(*holder)
	h.stop()
	h.wg.Wait()
	err := h.lease.Release(ctx)
	return response{Value: h.seen.Load(), Other: int64(h.ended)}, 0, err
}

// poll records the last time at which the lease was valid, until the lease is lost or ctx is canceled.
func (h *holder) poll(ctx context.Context) {
	for ctx.Err() == nil {
		now := hostTime()
		select {
		case <-h.lease.Done():
			return
		default:
			h.seen.Store(int64(now))
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// read performs a strong read of one value.
func (cs *collectionSet) read(ctx context.Context, group int, key uint32) (a response, err error) {
	switch group {
	case collMap:
		err = cs.cells.Strong(ctx)
		a.Value, _ = cs.cells.Get(key)
	case collSet:
		err = cs.set.Strong(ctx)
		a, _, _ = presenceResult(cs.set.Has(key), 0, nil)
	case collCell:
		err = cs.cell.Strong(ctx)
		a.Value, _ = cs.cell.Load()
	case collOnce:
		err = cs.once.Strong(ctx)
		a.Value, _ = cs.once.Load()
	case collVec:
		err = cs.vec.Strong(ctx)
		a.Value, _ = cs.vec.Front()
		if key == opLast {
			a.Value, _ = cs.vec.Back()
		}
	case collQueue:
		err = cs.queue.Strong(ctx)
		e, _ := cs.queue.Min()
		if key == opLast {
			e, _ = cs.queue.Max()
		}
		a.Value = e.Value
	case collJobs:
		err = cs.jobs.Strong(ctx)
	case collEphemeral:
		err = cs.ephemeral.Strong(ctx)
		a.Value, _ = cs.ephemeral.Get(key)
	}
	return a, err
}

// readAll performs a strong read of the whole collection.
func (cs *collectionSet) readAll(ctx context.Context, group int) (response, error) {
	b := &groupState{Cells: make(map[uint32]int64)}
	_, err := cs.read(ctx, group, 0)
	switch group {
	case collMap:
		maps.Insert(b.Cells, cs.cells.All())
	case collSet:
		for k := range cs.set.All() {
			b.Cells[k] = 1
		}
	case collCell:
		b.Cells[0], _ = cs.cell.Load()
	case collOnce:
		b.Cells[0], _ = cs.once.Load()
	case collVec:
		for _, v := range cs.vec.All() {
			b.Log = append(b.Log, uint64(v))
		}
	case collQueue:
		for e := range cs.queue.Ascend() {
			b.Log = append(b.Log, uint64(e.Value))
		}
	case collJobs:
		for e := range cs.jobs.Ascend() {
			b.Log = append(b.Log, uint64(e.Value))
		}
	case collEphemeral:
		maps.Insert(b.Cells, cs.ephemeral.All())
	}
	return response{All: b}, err
}
