package host

import (
	"sync"
	"testing"
	"testing/synctest"
)

// The pool runs every job, keeps a bounded number of idle goroutines, and leaks none after close.
func TestWorkersDoEveryJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine leaks
		var c workers
		var mu sync.Mutex
		done := 0
		for range 10 {
			gate := make(chan struct{})
			for range 3 * idleMost {
				c.run(func() {
					<-gate
					mu.Lock()
					defer mu.Unlock()
					done++
				})
			}
			close(gate)
			synctest.Wait()
			if idle := len(c.idle); idle != idleMost {
				t.Fatalf("%d goroutines are idle, want %d", idle, idleMost)
			}
		}
		if want := 10 * 3 * idleMost; done != want {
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

// A job may start another job, as a loop does when it starts an applier.
func TestJobStartsAnother(t *testing.T) {
	t.Parallel()
	var c workers
	second := make(chan struct{})
	c.run(func() { c.run(func() { close(second) }) })
	<-second
	c.close(true)
}
