package chans

import "sync"

// Once is a [sync.Once] for a function that blocks. Concurrent calls wait on a channel, because a goroutine that waits for a
// mutex stops virtual time in a synctest bubble. The zero value is ready to use.
type Once struct {
	mu   sync.Mutex    // guards done
	done chan struct{} // nil before the first call; closed when that call has finished
}

// Do calls f if this is the first call of Do. Later calls wait until the first call has finished.
func (o *Once) Do(f func()) {
	o.mu.Lock()
	if done := o.done; done != nil {
		o.mu.Unlock()
		<-done
		return
	}
	o.done = make(chan struct{})
	defer close(o.done)
	o.mu.Unlock()
	f()
}
