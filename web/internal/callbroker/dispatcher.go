package callbroker

import (
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/policy/health"
)

const (
	// maxWorkers limits the named workers of a function. Further workers are treated as unnamed.
	maxWorkers = 256

	// A worker without polls and calls is no alternative to other workers after absentAfter, and its record can be
	// deleted after forgetAfter.
	absentAfter = time.Second
	forgetAfter = time.Minute
)

// dispatcher matches the calls of one function with polls, both in FIFO order. It skips the polls of failing and slow
// workers, except to probe them. It is safe for concurrent use.
type dispatcher struct {
	mu      sync.Mutex // guards the following fields, the workers and the polls
	workers []*worker
	polls   []*poll
	queue   []*call
	calls   uint64 // number of matches
}

// worker is a process that polls for a function. All unnamed processes share one worker, which is never avoided.
type worker struct {
	health.Record
	name           string
	polls, running int
	seenAt         time.Time // when a poll or a call last ended
}

// poll is a worker's request for one call.
type poll struct {
	worker  *worker
	call    *call
	matched chan struct{} // closed when call is set
}

func (w *worker) activeWithin(d time.Duration, now time.Time) bool {
	return w.polls+w.running > 0 || now.Sub(w.seenAt) < d
}

// addPoll queues a poll. The caller must call endPoll.
func (d *dispatcher) addPoll(workerName string) *poll {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &poll{worker: d.workerLocked(workerName), matched: make(chan struct{})}
	p.worker.polls++
	d.polls = append(d.polls, p)
	d.dispatchLocked()
	return p
}

// endPoll removes a poll, and returns its call or nil.
func (d *dispatcher) endPoll(p *poll) *call {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.polls = without(d.polls, p)
	p.worker.polls--
	p.worker.seenAt = time.Now()
	return p.call
}

// addCall queues a call. The caller must call finish after a match or after endOffer.
func (d *dispatcher) addCall(c *call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queue = append(d.queue, c)
	d.dispatchLocked()
}

// expedite offers a call that can wait no longer to slow workers too.
func (d *dispatcher) expedite(c *call) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c.worker == nil {
		d.matchLocked(c, true)
	}
}

// endOffer removes a call from the queue, and reports whether a poll has received it.
func (d *dispatcher) endOffer(c *call) (matched bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.queue = without(d.queue, c)
	return c.worker != nil
}

// finish records the last report of a call in the health of its worker, if it has one.
func (d *dispatcher) finish(c *call, r Report, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	w, now := c.worker, time.Now()
	if w == nil {
		return
	}
	w.running--
	w.seenAt = now
	record := func(w *worker) (*health.Record, bool) { return &w.Record, w.activeWithin(absentAfter, now) }
	switch {
	case r.Kind == Succeeded:
		w.AddOutcome(false)
		w.AddResponseTime(took)
		health.Compare(&w.Record, health.Success, d.workers, record)
	case r.Kind == Failed && health.IsFault(uint64(r.Code)):
		w.AddOutcome(true)
	case r.Kind == Failed:
		w.AddOutcome(false)
		health.Compare(&w.Record, health.Rejection, d.workers, record)
	case r.Kind != Running: // the worker is shutting down
	case c.ctx.Err() == nil: // the lease has expired
		w.AddOutcome(true)
	default: // the caller has given up, which is a fault only if another worker would have responded long before
		if best := d.bestLocked(now); best != nil && best.Measured() && took > 2*best.Typical() {
			w.AddOutcome(true)
		} else {
			health.Compare(&w.Record, health.Failure, d.workers, record)
		}
	}
	health.Judge(d.workers, record)
	d.dispatchLocked()
}

// workerLocked returns the worker with a name, and adds it if necessary.
func (d *dispatcher) workerLocked(name string) *worker {
	if i := slices.IndexFunc(d.workers, func(w *worker) bool { return w.name == name }); i >= 0 {
		return d.workers[i]
	}
	now := time.Now()
	d.workers = slices.DeleteFunc(d.workers, func(w *worker) bool { return !w.activeWithin(forgetAfter, now) })
	if name != "" && len(d.workers) >= maxWorkers {
		return d.workerLocked("")
	}
	w := &worker{name: name}
	d.workers = append(d.workers, w)
	return w
}

// bestLocked returns the fastest worker that is present and not failing, or nil. It may be busy.
func (d *dispatcher) bestLocked(now time.Time) (best *worker) {
	for _, w := range d.workers {
		if w.Failing() || !w.activeWithin(absentAfter, now) {
			continue
		}
		if best == nil || !best.Measured() || w.Measured() && w.Typical() < best.Typical() {
			best = w
		}
	}
	return best
}

func (d *dispatcher) dispatchLocked() {
	for matched := true; matched && len(d.queue) > 0 && len(d.polls) > 0; {
		matched = d.matchLocked(d.queue[0], false)
	}
}

// matchLocked hands a call to the oldest suitable poll, and reports whether there is one.
func (d *dispatcher) matchLocked(c *call, urgent bool) bool {
	now := time.Now()
	best, active := d.bestLocked(now), d.countActiveLocked(now)
	avoids := func(w *worker) bool {
		return w.name != "" && best != nil && (w.Failing() || !urgent && d.tooSlowLocked(w, best))
	}
	for _, p := range d.polls {
		w := p.worker
		avoided := avoids(w)
		if avoided && !d.needsProbeLocked(w, now) {
			continue
		}
		diverted := !avoided && w.Divert(d.calls, active)
		if diverted {
			eligible := func(o *poll) bool {
				return o.worker != w && !avoids(o.worker) && !o.worker.HasItsShare(d.calls, active)
			}
			if i := slices.IndexFunc(d.polls, eligible); i >= 0 {
				p, w = d.polls[i], d.polls[i].worker
			}
		}
		d.calls++
		w.Choose(now, d.calls, avoided)
		w.running++
		p.call, c.worker = c, w
		d.polls, d.queue = without(d.polls, p), without(d.queue, c)
		close(p.matched)
		return true
	}
	return false
}

// tooSlowLocked reports whether w is so slow that best would start all queued calls before w completes one.
func (d *dispatcher) tooSlowLocked(w, best *worker) bool {
	rounds := time.Duration(len(d.queue) / max(1, best.running+best.polls))
	return w.SlowerThan(&best.Record) && rounds*best.Typical() < w.Typical()
}

func (d *dispatcher) needsProbeLocked(w *worker, now time.Time) bool {
	return w.running == 0 && w.Recovering() || w.ProbeDue(now, d.calls, len(d.workers))
}

func without[T comparable](list []T, x T) []T {
	if i := slices.Index(list, x); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// countActiveLocked returns the number of workers that have not left.
func (d *dispatcher) countActiveLocked(now time.Time) (n int) {
	for _, w := range d.workers {
		if w.activeWithin(absentAfter, now) {
			n++
		}
	}
	return n
}
