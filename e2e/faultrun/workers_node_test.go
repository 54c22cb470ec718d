//go:build linux

package faultrun

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
)

// This file is the workload that each node runs if settings.Workers is set: a producer, a worker pool, a periodic job
// and a client of a keyed lock. The node reports observations, which workers_check_test.go verifies.

var workerGroupNames = []string{"managed queue", "keyed lock"}

const (
	tickInterval   = 500 * time.Millisecond
	sampleInterval = 20 * time.Millisecond // how often a handler or a lock holder checks that it may continue
	detachedLease  = 3 * time.Second
	keyLifetime    = 5 * time.Second // how long the producers share the key of a unique or replaced job
	numLockKeys    = 3
)

// taskKind determines how a job is enqueued and handled.
type taskKind string

const (
	taskPlain     taskKind = "plain"
	taskUnique    taskKind = "unique"    // only the first job of its key is enqueued
	taskReplaced  taskKind = "replaced"  // replaces the job with its key, which is often running
	taskFlaky     taskKind = "flaky"     // returns an error in its first attempt and panics in its second
	taskPermanent taskKind = "permanent" // becomes a dead letter
	taskParent    taskKind = "parent"    // enqueues a child with DoneAndEnqueue
	taskChild     taskKind = "child"
	taskTick      taskKind = "tick"
	taskBearer    taskKind = "bearer" // extends and releases a detached lease of the keyed lock
)

// task is the value of a job.
type task struct {
	ID     uint64 // unique among all tasks, even if they have the same parent or tick
	Kind   taskKind
	Key    string
	Parent uint64 `json:",omitempty"` // child: the parent's ID; bearer: the ID of the lock hold
	Tick   int64  `json:",omitempty"` // number of tick intervals since the Unix epoch
	Lease  string `json:",omitempty"` // bearer: the lease token
}

func newTask(kind taskKind) task {
	id := rand.Uint64()
	return task{ID: id, Kind: kind, Key: fmt.Sprintf("%s %x", kind, id)}
}

type (
	taskSpec = collections.JobSpec[int, string, task]
	taskJob  = collections.Job[int, string, task]
)

func (t task) spec() taskSpec {
	s := taskSpec{Key: t.Key, Value: t}
	if t.Kind == taskUnique {
		s.UniqueFor = 24 * time.Hour
	}
	return s
}

// workerEventKind determines the meaning of a workerEvent.
type workerEventKind string

const (
	observedEnqueue  workerEventKind = "enqueue"  // an Enqueue of Task started at From and returned Outcome at To
	observedStart    workerEventKind = "start"    // handler ID started for Task
	observedLive     workerEventKind = "live"     // handler ID of Task had a live context from From to To
	observedFinish   workerEventKind = "finish"   // a handler has done the work of Task and is about to complete it
	observedCancel   workerEventKind = "cancel"   // the context of handler ID was canceled
	observedAcquire  workerEventKind = "acquire"  // an Acquire of Key started at From and returned hold ID with Token at To
	observedHold     workerEventKind = "hold"     // the lease of hold ID was valid from From to To
	observedDetached workerEventKind = "detached" // the detached lease of hold ID is guaranteed from From to To
	observedRelease  workerEventKind = "release"  // a release of the detached lease of hold ID started at From
)

// workerEvent is a report of a node about its workload. Its times are readings of hostTime.
type workerEvent struct {
	Kind     workerEventKind
	ID       uint64        `json:",omitempty"`
	Task     task          `json:",omitzero"`
	Key      string        `json:",omitempty"`
	Token    uint64        `json:",omitempty"` // fencing token
	Outcome  string        `json:",omitempty"`
	From, To time.Duration `json:",omitempty"`
}

// queueState is the result of a strong read of the queue.
type queueState struct {
	Pending   int // jobs that are not dead letters
	Dead      []uint64
	Completed uint64
}

// workerNode runs the workload of a node.
type workerNode struct {
	queue  *collections.PriorityQueue[int, string, task]
	locks  *collections.KeyedLock
	emit   func(reply)
	pauses pauseDetector

	stopProducers, stopPool context.CancelFunc
	producers, pool         sync.WaitGroup
}

func (s *nodeSpec) startWorkers(ctx context.Context, net *mosaik.Network, emit func(reply)) (*workerNode, error) {
	w, group := &workerNode{emit: emit}, collections.WithGroup(s.options()...)
	var err error
	if w.queue, err = collections.NewPriorityQueue[int, string, task](net, "work", group); err != nil {
		return nil, err
	}
	if w.locks, err = collections.NewKeyedLock(net, "keys", group, collections.LeaseTime(leaseTime)); err != nil {
		return nil, err
	}
	var poolCtx, producerCtx context.Context
	poolCtx, w.stopPool = context.WithCancel(ctx)
	producerCtx, w.stopProducers = context.WithCancel(ctx)
	go repeat(ctx, 2*sampleInterval, func(context.Context) { w.pauses.steady(hostTime()) })
	w.pool.Go(func() {
		pool := collections.Pool{Workers: 6, Lease: jobLease, GracePeriod: 300 * time.Millisecond}
		w.reportExit("RunPool", w.queue.RunPool(poolCtx, pool, w.handle))
	})
	w.producers.Go(func() {
		periodic := collections.Periodic{Name: "ticks", Schedule: collections.Every(tickInterval), CatchUp: 100_000}
		w.reportExit("RunPeriodic", w.queue.RunPeriodic(producerCtx, periodic, func(tick time.Time) taskSpec {
			t := newTask(taskTick) // with its own key, so that a duplicate tick cannot replace the original
			t.Tick = tickNumber(tick)
			return t.spec()
		}))
	})
	w.producers.Go(func() { repeat(producerCtx, 600*time.Millisecond, w.produce) })
	w.producers.Go(func() { repeat(producerCtx, time.Second, w.useLock) })
	return w, nil
}

func tickNumber(t time.Time) int64 { return t.UnixNano() / int64(tickInterval) }

// repeat calls fn until ctx is done, each time after a random delay of up to maxDelay.
func repeat(ctx context.Context, maxDelay time.Duration, fn func(context.Context)) {
	for {
		select {
		case <-time.After(rand.N(maxDelay)):
			fn(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// eventLoopFailed is the event for an error of RunPool or RunPeriodic, which must survive all faults.
const eventLoopFailed = "a pool or schedule failed"

func (w *workerNode) reportExit(name string, err error) {
	if err != nil && !errors.Is(err, collections.ErrClosed) {
		w.emit(reply{Event: fmt.Sprintf("%s: %s: %v", eventLoopFailed, name, err)})
	}
}

// record writes r to the test's pipe before it returns, so that a later kill cannot lose it.
func (w *workerNode) record(r workerEvent) { w.emit(reply{Observation: &r}) }

// beforeClose drains the pool in half of the calls. Otherwise the network is closed under the running handlers.
func (w *workerNode) beforeClose() {
	w.stopProducers()
	if rand.N(2) == 0 {
		w.stopPool()
		w.pool.Wait()
	}
}

func (w *workerNode) statuses() []groupStatus {
	return []groupStatus{statusOf(w.queue.Status().Group), statusOf(w.locks.Status().Group)}
}

// drain stops the producers and returns the state of the queue.
func (w *workerNode) drain(ctx context.Context) (*queueState, error) {
	w.stopProducers()
	w.producers.Wait()
	if err := w.queue.Strong(ctx); err != nil {
		return nil, err
	}
	state := new(queueState)
	for j := range w.queue.Jobs() {
		if j.State == collections.JobFailed {
			state.Dead = append(state.Dead, j.Entry.Value.ID)
		} else {
			state.Pending++
		}
	}
	state.Completed = w.queue.Status().Jobs.Completed
	return state, nil
}

// produce enqueues a random job.
func (w *workerNode) produce(ctx context.Context) {
	kinds := []taskKind{taskPlain, taskPlain, taskUnique, taskUnique, taskReplaced, taskReplaced, taskReplaced, taskFlaky, taskPermanent, taskParent}
	t := newTask(kinds[rand.N(len(kinds))])
	if t.Kind == taskUnique || t.Kind == taskReplaced {
		t.Key = fmt.Sprintf("%s %d", t.Kind, hostTime()/keyLifetime)
	}
	w.enqueue(ctx, t)
}

func (w *workerNode) enqueue(ctx context.Context, t task) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r := workerEvent{Kind: observedEnqueue, Task: t, From: hostTime(), Outcome: outcomeOK}
	_, err := w.queue.Enqueue(ctx, t.spec())
	r.To = hostTime()
	if errors.Is(err, groups.ErrNotApplied) {
		r.Outcome = outcomeNotApplied
	} else if err != nil {
		r.Outcome = outcomeUnknown
	}
	w.record(r)
}

// handle is the pool's handler.
func (w *workerNode) handle(ctx context.Context, job *taskJob) error {
	t, id := job.Entry().Value, rand.Uint64()
	w.record(workerEvent{Kind: observedStart, ID: id, Task: t})
	duration := rand.N(5 * sampleInterval)
	if t.Kind == taskReplaced || rand.N(20) == 0 {
		duration = rand.N(2 * jobLease)
	}
	w.sample(workerEvent{Kind: observedLive, ID: id, Task: t}, duration, w.pauses.steady, func() bool { return ctx.Err() == nil })
	switch {
	case ctx.Err() != nil:
		w.record(workerEvent{Kind: observedCancel, ID: id})
		return context.Cause(ctx)
	case t.Kind == taskPermanent:
		return collections.Permanent(errors.New("permanent failure"))
	case t.Kind == taskFlaky && job.Attempt() == 1:
		return errors.New("temporary failure")
	case t.Kind == taskFlaky && job.Attempt() == 2:
		panic("deliberate panic in a handler")
	case t.Kind == taskBearer:
		w.useDetachedLease(ctx, t)
	}
	w.record(workerEvent{Kind: observedFinish, Task: t})
	if t.Kind != taskParent {
		return nil
	}
	child := newTask(taskChild)
	child.Parent = t.ID
	return job.DoneAndEnqueue(ctx, child.spec())
}

// sample polls valid for the given duration or until it returns false, and records the first and last time at which it
// returned true. It ignores the times that counts rejects. It also records its progress, because the process may be
// killed.
func (w *workerNode) sample(r workerEvent, duration time.Duration, counts func(time.Duration) bool, valid func() bool) {
	for i, deadline := 0, hostTime()+duration; ; i++ {
		now := hostTime() // read first, so that valid was also true at this time
		ok := valid()
		if ok && counts(now) {
			r.To = now
			if r.From == 0 {
				r.From = now
			}
		}
		last := !ok || now >= deadline
		if r.From != 0 && (last || i%5 == 0) {
			w.record(r)
		}
		if last {
			return
		}
		time.Sleep(sampleInterval)
	}
}

// A process that is suspended or starved cannot cancel a context, and after it resumes, a handler may run before the
// timer that cancels it. Handlers therefore ignore their samples for resumeGrace after a pause of more than minPause. A
// context that is still live after resumeGrace counts as live throughout the pause.
const (
	minPause    = 100 * time.Millisecond // less than the safety margin of jobLease
	resumeGrace = 250 * time.Millisecond
)

// pauseDetector detects pauses of the process from the gaps between its calls. It is safe for concurrent use.
type pauseDetector struct {
	mu            sync.Mutex
	last, resumed time.Duration // host times of the latest call and of the end of the latest pause
}

// steady reports whether the process had been running for at least resumeGrace at the host time now.
func (d *pauseDetector) steady(now time.Duration) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now-d.last > minPause {
		d.resumed = now
	}
	d.last = max(d.last, now)
	return now-d.resumed >= resumeGrace
}

// useLock acquires a random key and holds it. It then releases the key, or detaches the lease and passes it to a job.
func (w *workerNode) useLock(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	r := workerEvent{Kind: observedAcquire, ID: rand.Uint64(), Key: fmt.Sprint("key ", rand.N(numLockKeys)), From: hostTime()}
	lease, err := w.locks.Acquire(ctx, r.Key)
	if err != nil {
		return
	}
	defer lease.Release(ctx) // has no effect after a successful Detach
	r.To, r.Token = hostTime(), lease.Token()
	w.record(r)

	duration := rand.N(15 * sampleInterval)
	if rand.N(10) == 0 {
		duration = rand.N(2 * leaseTime)
	}
	always := func(time.Duration) bool { return true } // Lease.Done reads the clock, so pauses need no exception
	w.sample(workerEvent{Kind: observedHold, ID: r.ID}, duration, always, func() bool {
		select {
		case <-lease.Done():
			return false
		default:
			return true
		}
	})
	if rand.N(4) > 0 {
		return
	}
	start := hostTime()
	token, err := lease.Detach(ctx, detachedLease)
	if err != nil {
		return
	}
	w.recordDetached(r.ID, start)
	t := newTask(taskBearer)
	t.Parent, t.Lease = r.ID, string(token)
	w.enqueue(ctx, t)
}

// recordDetached records what Lease.Detach guarantees for a successful call that started at the given host time.
func (w *workerNode) recordDetached(hold uint64, start time.Duration) {
	w.record(workerEvent{Kind: observedDetached, ID: hold, From: start, To: start + detachedLease*95/100 - 15*time.Millisecond})
}

// useDetachedLease extends the lease of a bearer task, and then releases it or lets it expire.
func (w *workerNode) useDetachedLease(ctx context.Context, t task) {
	token, start := collections.LeaseToken(t.Lease), hostTime()
	if w.locks.ExtendLease(ctx, token, detachedLease) != nil {
		return
	}
	w.recordDetached(t.Parent, start)
	if rand.N(4) > 0 {
		w.record(workerEvent{Kind: observedRelease, ID: t.Parent, From: hostTime()})
		w.locks.ReleaseLease(ctx, token) // after an error the lease expires
	}
}
