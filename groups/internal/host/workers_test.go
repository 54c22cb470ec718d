package host

import (
	"sync"
	"testing"
	"testing/synctest"
)

// The pool runs every job, keeps a bounded number of idle goroutines, and leaks none after close.
func TestWorkerPoolRunsEveryJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine leaks
		var c workerPool
		var mu sync.Mutex
		done := 0
		for range 10 {
			gate := make(chan struct{})
			for range 3 * maxIdleWorkers {
				c.run(func() {
					<-gate
					mu.Lock()
					defer mu.Unlock()
					done++
				})
			}
			close(gate)
			synctest.Wait()
			if idle := len(c.idle); idle != maxIdleWorkers {
				t.Fatalf("%d goroutines are idle, want %d", idle, maxIdleWorkers)
			}
			for range maxIdleWorkers {
				c.trim()
			}
			if len(c.idle) != minIdleWorkers || c.workers != minIdleWorkers {
				t.Fatalf("%d of %d goroutines are idle after trimming, want %d", len(c.idle), c.workers, minIdleWorkers)
			}
		}
		if want := 10 * 3 * maxIdleWorkers; done != want {
			t.Fatalf("%d jobs ran, want %d", done, want)
		}
		last := false
		c.run(func() { last = true })
		c.close(true)
		if !last {
			t.Fatal("close did not wait for the running job")
		}
	})
}

// Queued jobs start even if all earlier jobs block.
func TestBlockedJobsDoNotDelayOthers(t *testing.T) {
	t.Parallel()
	var c workerPool
	var started sync.WaitGroup
	started.Add(10 * maxIdleWorkers)
	for range 10 * maxIdleWorkers {
		c.run(func() {
			started.Done()
			started.Wait()
		})
	}
	c.close(true)
}

// A job may start another job, as a loop does when it starts an applier.
func TestJobStartsAnother(t *testing.T) {
	t.Parallel()
	var c workerPool
	second := make(chan struct{})
	c.run(func() { c.run(func() { close(second) }) })
	<-second
	c.close(true)
}
