package slowlinktest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/jobs"
)

// putter is a replica or a client of a map.
type putter interface {
	Put(context.Context, int, []byte, ...collections.PutOption) (collections.Outcome[[]byte], error)
}

// locker is a replica or a client of a lock.
type locker interface {
	Acquire(context.Context) (*collections.Lease, error)
}

// workload holds a lock, runs jobs and makes small calls on one node. Bulk transfers must not disturb it.
type workload struct {
	*lab
	name   string
	small  putter
	lock   locker
	queue  *jobs.Queue[int]
	caller *functions.Caller[int, []byte]

	lease             *collections.Lease
	enqueued, handled atomic.Int64
}

type call func(context.Context) error

func (w *workload) acquireLock() {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	w.lease = must(w.lock.Acquire(ctx))(w.t)
}

// writes returns the small calls that need a leader, by name.
func (w *workload) writes() map[string]call {
	return map[string]call{
		"put": func(ctx context.Context) error {
			_, err := w.small.Put(ctx, 0, noise[:64])
			return err
		},
		"enqueue": func(ctx context.Context) error {
			_, err := w.queue.Enqueue(ctx, 0)
			if err == nil {
				w.enqueued.Add(1)
			}
			return err
		},
	}
}

// start starts the jobs and the small calls. The returned function stops them, and checks the lock and the jobs.
func (w *workload) start() (stop func()) {
	ctx, stopPool := context.WithCancel(w.t.Context())
	var pool, callers sync.WaitGroup
	pool.Go(func() {
		if err := w.queue.Run(ctx, jobs.Pool{Workers: 8}, w.handle); err != nil {
			w.t.Errorf("%s: the pool failed: %v", w.name, err)
		}
	})

	calls := w.writes()
	calls["function call"] = func(ctx context.Context) error {
		_, err := w.caller.Call(ctx, 64)
		return err
	}
	var stopped atomic.Bool
	for name, do := range calls {
		callers.Go(func() {
			// A call takes up to three round trips. Repeated loss of one packet can add 1.4 s.
			limit := 2*time.Second + 4*w.rtt
			// The first write of a client also declares its types.
			ok := w.checkCall("first "+name, 5*limit, do)
			for ok && !stopped.Load() {
				time.Sleep(time.Second)
				ok = w.checkCall(name, limit, do)
			}
		})
	}

	return func() {
		defer pool.Wait()
		defer stopPool()
		stopped.Store(true)
		callers.Wait()
		if chans.Ready(w.lease.Done()) {
			w.t.Errorf("%s: the lock was lost", w.name)
		}
		w.WaitFor("all jobs have run", func() bool { return w.handled.Load() >= w.enqueued.Load() })
	}
}

func (w *workload) handle(_ context.Context, job *jobs.Job[int]) error {
	if job.Attempt() > 1 {
		w.t.Errorf("%s: a job needed attempt %d: %s", w.name, job.Attempt(), job.LastError())
	}
	w.handled.Add(1)
	return nil
}

// checkCall fails the test and returns false unless a call succeeds within limit.
func (w *workload) checkCall(name string, limit time.Duration, do call) bool {
	ctx, cancel := context.WithCancel(w.t.Context())
	defer cancel()
	defer time.AfterFunc(time.Minute, cancel).Stop()
	start := time.Now()
	err := do(ctx)
	if took := time.Since(start); err != nil || took > limit {
		w.t.Errorf("%s: the %s at %s took %v (limit %v) and returned %v",
			w.name, name, start.Format(time.TimeOnly), took.Round(time.Millisecond), limit, err)
		return false
	}
	return true
}
