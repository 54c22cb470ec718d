//go:build linux

package faultrun

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// The collections that nodes have instead of the three machines, see settings.
const (
	aMap = iota
	aSet
	aCell
	aOnce
	aVec
	aQueue
	aLock
	aJobs
	collectionKinds
)

var collectionNames = [collectionKinds]string{"map", "set", "cell", "once", "vec", "queue", "lock", "jobs"}

// What clients do with collections. All but the lock's are answered with what was there before; zero is nothing.
const (
	set      = iota + 100 // sets New
	exchange              // likewise, by Update
	lend                  // likewise, for Old milliseconds
	cas                   // sets New if Old is there; with no Old, if nothing is
	drop                  // removes what is there, or Old if that is there
	both                  // a transaction: sets New in this cell and -New in the other one of the pair
	first                 // reads the front, or the lowest priority
	last                  // reads the back, or the highest priority
	pushFirst
	pushLast // of a queue: with priority Old
	popFirst
	popLast
	acquire // is answered with the token
	release // of the lease with token Old; is answered with the last moment at which the holder saw that it had the lock
)

// leaseTime is that of the lock.
const leaseTime = 2 * time.Second

// shelf is a node's collections.
type shelf struct {
	cells  *collections.Map[uint32, int64]
	set    *collections.Set[uint32]
	cell   *collections.Cell[int64]
	once   *collections.Once[int64]
	vec    *collections.Vec[int64]
	queue  *collections.PriorityQueue[int64, int64, int64]
	lock   *collections.Lock
	leases sync.Map // tokens to what holders have
	jobs   *collections.PriorityQueue[int64, int64, int64]
	taken  sync.Map // values of jobs to those that this node has
}

// handles returns the collections in the order of their numbers.
func (x *shelf) handles() []collectionHandle {
	return []collectionHandle{x.cells, x.set, x.cell, x.once, x.vec, x.queue, x.lock, x.jobs}
}

type collectionHandle interface {
	Status() collections.Status
	Backup(ctx context.Context, w io.Writer) (collections.Version, error)
}

// holder looks all the time whether it has the lock.
type holder struct {
	lease *collections.Lease
	seen  atomic.Int64 // when it had, by the machine's clock
	wg    sync.WaitGroup
	stop  context.CancelFunc
}

// machineTime is a clock that all processes share, and that no fault changes.
func machineTime() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err) // of the test's process
	}
	return time.Duration(t.Nano())
}

func (s *spec) openShelf(net *mosaik.Network) (*shelf, error) {
	x, group := new(shelf), collections.WithGroup(s.options()...)
	errs := make([]error, collectionKinds)
	x.cells, errs[aMap] = collections.NewMap[uint32, int64](net, "map", group)
	x.set, errs[aSet] = collections.NewSet[uint32](net, "set", group)
	x.cell, errs[aCell] = collections.NewCell[int64](net, "cell", group)
	x.once, errs[aOnce] = collections.NewOnce[int64](net, "once", group)
	x.vec, errs[aVec] = collections.NewVec[int64](net, "vec", group)
	x.queue, errs[aQueue] = collections.NewPriorityQueue[int64, int64, int64](net, "queue", group)
	x.lock, errs[aLock] = collections.NewLock(net, "lock", group, collections.LeaseTime(leaseTime))
	x.jobs, errs[aJobs] = collections.NewPriorityQueue[int64, int64, int64](net, "jobs", group)
	return x, errors.Join(errs...)
}

func (x *shelf) statuses() (out []groupStatus) {
	for _, c := range x.handles() {
		out = append(out, statusOf(c.Status().Group))
	}
	return out
}

// before makes an answer of what a conditional write returns.
func before(o collections.Outcome[int64], err error, old int64) (answer, groups.Index, error) {
	if o.OK {
		return answer{Value: old}, o.Version, err
	}
	return answer{Value: o.Value}, o.Version, err
}

func value(o collections.Outcome[int64], err error) (answer, groups.Index, error) {
	return answer{Value: o.Value}, o.Version, err
}

func there(is bool, version groups.Index, err error) (answer, groups.Index, error) {
	if is {
		return answer{Value: 1}, version, err
	}
	return answer{}, version, err
}

var errNoSuch = errors.New("there is no such request")

// call makes a call of a collection.
func (x *shelf) call(ctx context.Context, q request) (a answer, at groups.Index, err error) {
	switch q.Ask {
	case "do":
		return x.do(ctx, q.Group, q.Command)
	case "read":
		a, err = x.read(ctx, q.Group, q.Key)
	case "all":
		a, err = x.all(ctx, q.Group)
	}
	return a, 0, err
}

func (x *shelf) do(ctx context.Context, group int, c command) (answer, groups.Index, error) {
	switch group {
	case aMap:
		return x.doMap(ctx, c)
	case aSet:
		if c.Do == drop {
			o, err := x.set.Remove(ctx, c.Key)
			return there(o.OK, o.Version, err)
		}
		var opts []collections.PutOption
		if c.Do == lend {
			opts = append(opts, collections.TTL(time.Duration(c.Old)*time.Millisecond))
		}
		o, err := x.set.Add(ctx, c.Key, opts...)
		return there(!o.OK, o.Version, err)
	case aCell:
		switch c.Do {
		case set:
			return value(x.cell.Store(ctx, c.New))
		case drop:
			if c.Old == 0 {
				return value(x.cell.Clear(ctx))
			}
			o, err := x.cell.CompareAndClear(ctx, c.Old)
			return before(o, err, c.Old)
		case cas:
			if c.Old == 0 {
				o, err := x.cell.StoreIfEmpty(ctx, c.New)
				return before(o, err, 0)
			}
			o, err := x.cell.CompareAndSwap(ctx, c.Old, c.New)
			return before(o, err, c.Old)
		}
	case aOnce:
		o, err := x.once.Store(ctx, c.New)
		return before(o, err, 0)
	case aVec:
		switch c.Do {
		case pushFirst:
			return value(x.vec.PushFront(ctx, c.New))
		case pushLast:
			return value(x.vec.PushBack(ctx, c.New))
		case popFirst:
			return value(x.vec.PopFront(ctx))
		case popLast:
			return value(x.vec.PopBack(ctx))
		}
	case aQueue:
		return x.doQueue(ctx, c)
	case aLock:
		return x.doLock(ctx, c)
	case aJobs:
		return x.doJobs(ctx, c)
	}
	return answer{}, 0, errNoSuch
}

func (x *shelf) doMap(ctx context.Context, c command) (answer, groups.Index, error) {
	switch c.Do {
	case set:
		return value(x.cells.Put(ctx, c.Key, c.New))
	case lend:
		return value(x.cells.Put(ctx, c.Key, c.New, collections.TTL(time.Duration(c.Old)*time.Millisecond)))
	case exchange:
		var a answer
		o, err := x.cells.Update(ctx, c.Key, func(was int64, _ bool) (int64, bool) { a.Value = was; return c.New, true })
		return a, o.Version, err
	case drop:
		if c.Old == 0 {
			return value(x.cells.Delete(ctx, c.Key))
		}
		o, err := x.cells.CompareAndDelete(ctx, c.Key, c.Old)
		return before(o, err, c.Old)
	case cas:
		if c.Old == 0 {
			o, err := x.cells.PutIfAbsent(ctx, c.Key, c.New)
			return before(o, err, 0)
		}
		o, err := x.cells.CompareAndSwap(ctx, c.Key, c.Old, c.New)
		return before(o, err, c.Old)
	case both:
		var a answer
		version, err := x.cells.Tx(ctx, func(tx *collections.Tx[uint32, int64]) error {
			a.Value, _ = tx.Get(c.Key)
			a.Other, _ = tx.Get(c.Key ^ 1)
			tx.Put(c.Key, c.New)
			tx.Put(c.Key^1, -c.New)
			return nil
		})
		return a, version, err
	}
	return answer{}, 0, errNoSuch
}

func (x *shelf) doQueue(ctx context.Context, c command) (answer, groups.Index, error) {
	pop := x.queue.PopMin
	switch c.Do {
	case pushLast:
		return value(x.queue.Push(ctx, c.Old, c.New, c.New))
	case popFirst:
	case popLast:
		pop = x.queue.PopMax
	default:
		return answer{}, 0, errNoSuch
	}
	o, err := pop(ctx)
	return answer{Value: o.Value.Value}, o.Version, err
}

func (x *shelf) doLock(ctx context.Context, c command) (answer, groups.Index, error) {
	if c.Do == acquire {
		lease, err := x.lock.Acquire(ctx)
		if err != nil {
			return answer{}, 0, err
		}
		h := &holder{lease: lease}
		ctx, stop := context.WithCancel(context.Background())
		h.stop = stop
		h.wg.Go(func() { h.look(ctx) })
		x.leases.Store(int64(lease.Token()), h)
		return answer{Value: int64(lease.Token())}, 0, nil
	}
	had, ok := x.leases.LoadAndDelete(c.Old)
	if !ok {
		return answer{}, 0, errNoSuch
	}
	h := had.(*holder)
	h.stop()
	h.wg.Wait()
	err := h.lease.Release(ctx)
	return answer{Value: h.seen.Load()}, 0, err
}

// look notes when the holder had the lock, until it has lost it.
func (h *holder) look(ctx context.Context) {
	for ctx.Err() == nil {
		now := machineTime()
		select {
		case <-h.lease.Done():
			return
		default:
			h.seen.Store(int64(now))
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// read answers with what is there, after all that was committed before.
func (x *shelf) read(ctx context.Context, group int, key uint32) (a answer, err error) {
	switch group {
	case aMap:
		err = x.cells.Strong(ctx)
		a.Value, _ = x.cells.Get(key)
	case aSet:
		err = x.set.Strong(ctx)
		a, _, _ = there(x.set.Has(key), 0, nil)
	case aCell:
		err = x.cell.Strong(ctx)
		a.Value, _ = x.cell.Load()
	case aOnce:
		err = x.once.Strong(ctx)
		a.Value, _ = x.once.Load()
	case aVec:
		err = x.vec.Strong(ctx)
		if a.Value, _ = x.vec.Front(); key == last {
			a.Value, _ = x.vec.Back()
		}
	case aQueue:
		err = x.queue.Strong(ctx)
		e, _ := x.queue.Min()
		if key == last {
			e, _ = x.queue.Max()
		}
		a.Value = e.Value
	case aJobs:
		err = x.jobs.Strong(ctx)
	}
	return a, err
}

// all answers with everything.
func (x *shelf) all(ctx context.Context, group int) (answer, error) {
	b := &book{Cells: make(map[uint32]int64)}
	_, err := x.read(ctx, group, 0)
	switch group {
	case aMap:
		for k, v := range x.cells.All() {
			b.Cells[k] = v
		}
	case aSet:
		for k := range x.set.All() {
			b.Cells[k] = 1
		}
	case aCell:
		b.Cells[0], _ = x.cell.Load()
	case aOnce:
		b.Cells[0], _ = x.once.Load()
	case aVec:
		for _, v := range x.vec.All() {
			b.Log = append(b.Log, uint64(v))
		}
	case aQueue:
		for e := range x.queue.Ascend() {
			b.Log = append(b.Log, uint64(e.Value))
		}
	case aJobs:
		for e := range x.jobs.Ascend() {
			b.Log = append(b.Log, uint64(e.Value))
		}
	}
	return answer{All: b}, err
}
