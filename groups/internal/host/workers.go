package host

import (
	"runtime"
	"slices"
	"sync"
)

// maxIdleWorkers limits the number of idle goroutines in a pool. It is also the number of goroutines from which jobs are
// queued.
const maxIdleWorkers = 16

// minIdleWorkers is the number of idle goroutines that trim keeps: one for a loop and one for an applier.
const minIdleWorkers = 2

// jobsPerYield is the number of queued jobs after which a goroutine yields its processor, which is about a millisecond of
// work.
const jobsPerYield = 32

// workerPool runs the loops and appliers of all groups of a node. It reuses goroutines because their stacks have already
// grown. The small stack of a new goroutine is copied several times on the way into the engine, which would cost a busy
// group a fifth of its time. The zero value is ready for use.
//
// A tick can start the loops of thousands of groups at once. Their jobs wait in a queue, which the running goroutines
// drain. Jobs may block in application code, so one more goroutine is always about to take a job while the queue is not empty.
//
// The goroutines yield often, so that the readers of the links are not starved. Messages that wait in a link would cause
// timeouts and elections, whereas a group handles the messages in its mailbox before its next tick.
type workerPool struct {
	wg sync.WaitGroup

	mu      sync.Mutex // guards all following fields
	idle    []chan func()
	workers int      // goroutines that run a job or are idle
	queue   []func() // oldest first; each group has at most two jobs
	// ready is the number of goroutines that have been started for the queue or have yielded, and have not run since.
	ready  int
	closed bool
}

// run runs the job on an idle or a new goroutine, or queues it. It does not block.
func (p *workerPool) run(job func()) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		worker := p.idle[last]
		p.idle = p.idle[:last]
		p.mu.Unlock()
		worker <- job
		return
	}
	defer p.mu.Unlock()
	if p.workers < maxIdleWorkers {
		p.workers++
		p.wg.Go(func() { p.work(job) })
		return
	}
	p.queue = append(p.queue, job)
	p.growLocked()
}

// overloaded reports whether many jobs are waiting for a goroutine.
func (p *workerPool) overloaded() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) > maxIdleWorkers
}

// trim stops the goroutine that has been idle for longest. One call per tick releases the stacks after a burst, and costs a busy
// node little.
func (p *workerPool) trim() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) > minIdleWorkers {
		close(p.idle[0])
		p.idle = slices.Delete(p.idle, 0, 1)
		p.workers--
	}
}

// growLocked starts a goroutine for the queue, unless the queue is empty or a goroutine is ready.
func (p *workerPool) growLocked() {
	if p.ready > 0 || len(p.queue) == 0 {
		return
	}
	p.ready++
	p.workers++
	p.wg.Go(func() {
		p.work(func() {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.ready--
		})
	})
}

// work runs jobs until the queue is empty, and the pool is closed or has enough idle goroutines.
func (p *workerPool) work(job func()) {
	defer func() {
		if job != nil { // the job has called runtime.Goexit, so another goroutine takes this one's place
			p.wg.Go(func() { p.work(func() {}) })
		}
	}()
	jobs := make(chan func(), 1)
	for dequeued := 0; job != nil; {
		job()
		job = nil
		p.mu.Lock()
		if dequeued >= jobsPerYield && len(p.queue) > 0 {
			dequeued = 0
			p.ready++
			p.mu.Unlock()
			runtime.Gosched()
			p.mu.Lock()
			p.ready--
		}
		if len(p.queue) > 0 {
			job, p.queue[0], p.queue = p.queue[0], nil, p.queue[1:]
			dequeued++
			p.growLocked()
			p.mu.Unlock()
			continue
		}
		p.queue = nil
		if p.closed || len(p.idle) >= maxIdleWorkers {
			p.workers--
			p.mu.Unlock()
			return
		}
		p.idle = append(p.idle, jobs)
		p.mu.Unlock()
		job = <-jobs // nil after trim or close
	}
}

// close stops the idle goroutines and, if wait is set, waits for the running and queued jobs. run must not be called
// afterward.
func (p *workerPool) close(wait bool) {
	p.mu.Lock()
	p.closed = true
	for _, worker := range p.idle {
		close(worker)
	}
	p.idle = nil
	p.mu.Unlock()
	if wait {
		p.wg.Wait()
	}
}
