package host

import "sync"

// maxIdleWorkers limits the number of idle goroutines in a pool.
const maxIdleWorkers = 16

// workerPool runs the loops and appliers of all groups of a node. It keeps a few idle goroutines because their stacks
// have already grown. The small stack of a new goroutine is copied several times on the way into the engine, which
// would cost a busy group a fifth of its time. The zero value is ready for use.
type workerPool struct {
	wg sync.WaitGroup

	mu     sync.Mutex // guards all following fields
	idle   []chan func()
	closed bool
}

// run runs the job on an idle or a new goroutine. It does not block.
func (p *workerPool) run(job func()) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		worker := p.idle[last]
		p.idle = p.idle[:last]
		p.mu.Unlock()
		worker <- job
		return
	}
	p.mu.Unlock()
	p.wg.Go(func() { p.work(job) })
}

// work runs jobs until the pool is closed or has enough idle goroutines.
func (p *workerPool) work(job func()) {
	jobs := make(chan func(), 1)
	for more := true; more; job, more = <-jobs {
		job()
		p.mu.Lock()
		if p.closed || len(p.idle) >= maxIdleWorkers {
			p.mu.Unlock()
			return
		}
		p.idle = append(p.idle, jobs)
		p.mu.Unlock()
	}
}

// close stops the idle goroutines and, if wait is set, waits for the running jobs. run must not be called afterward.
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
