package collections

import (
	"context"
	"sync"
)

// shutdownHooks holds the functions that run when the network is closed, before the node leaves its groups. They
// release the locks and jobs of handles that are still open. It is safe for concurrent use.
type departures struct {
	mu   sync.Mutex
	next int
	all  map[int]func(context.Context)
}

// onShutdown registers f to run when the network is closed, concurrently with the other hooks. f must return promptly
// once its context is done. The returned function unregisters f.
func (d *departures) onDeparture(f func(context.Context)) (takeBack func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.next
	d.next++
	if d.all == nil {
		d.all = make(map[int]func(context.Context))
	}
	d.all[n] = f
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.all, n)
	}
}

// Close implements node.Service.
func (d *departures) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeTime)
	defer cancel()
	d.mu.Lock()
	defer d.mu.Unlock()
	var work sync.WaitGroup
	for _, f := range d.all {
		work.Go(func() { f(ctx) })
	}
	work.Wait()
	return nil
}
