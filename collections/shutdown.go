package collections

import (
	"context"
	"sync"
)

// shutdownHooks holds the functions that run when the network is closed, before the node leaves its groups. They
// release the locks and jobs of handles that are still open. It is safe for concurrent use.
type shutdownHooks struct {
	mu    sync.Mutex
	next  int
	hooks map[int]func(context.Context)
}

// onShutdown registers f to run when the network is closed, concurrently with the other hooks. f must return promptly
// once its context is done. The returned function unregisters f.
func (d *shutdownHooks) onShutdown(f func(context.Context)) (unregister func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := d.next
	d.next++
	if d.hooks == nil {
		d.hooks = make(map[int]func(context.Context))
	}
	d.hooks[n] = f
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		delete(d.hooks, n)
	}
}

// Close implements node.Service.
func (d *shutdownHooks) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	d.mu.Lock()
	defer d.mu.Unlock()
	var wg sync.WaitGroup
	for _, f := range d.hooks {
		wg.Go(func() { f(ctx) })
	}
	wg.Wait()
	return nil
}
