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
func (c *workerPool) run(job func()) {
	c.mu.Lock()
	if last := len(c.idle) - 1; last >= 0 {
		worker := c.idle[last]
		c.idle = c.idle[:last]
		c.mu.Unlock()
		worker <- job
		return
	}
	c.mu.Unlock()
	c.wg.Go(func() { c.work(job) })
}

// work runs jobs until the pool is closed or has enough idle goroutines.
func (c *workerPool) work(job func()) {
	jobs := make(chan func(), 1)
	for more := true; more; job, more = <-jobs {
		job()
		c.mu.Lock()
		if c.closed || len(c.idle) >= maxIdleWorkers {
			c.mu.Unlock()
			return
		}
		c.idle = append(c.idle, jobs)
		c.mu.Unlock()
	}
}

// close stops the idle goroutines and, if wait is set, waits for the running jobs. run must not be called afterward.
func (c *workerPool) close(wait bool) {
	c.mu.Lock()
	c.closed = true
	for _, worker := range c.idle {
		close(worker)
	}
	c.idle = nil
	c.mu.Unlock()
	if wait {
		c.wg.Wait()
	}
}
