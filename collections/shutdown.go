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
func (h *shutdownHooks) onShutdown(f func(context.Context)) (unregister func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := h.next
	h.next++
	if h.hooks == nil {
		h.hooks = make(map[int]func(context.Context))
	}
	h.hooks[n] = f
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.hooks, n)
	}
}

// Close implements node.Service.
func (h *shutdownHooks) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, shutdownTimeout)
	defer cancel()
	h.mu.Lock()
	defer h.mu.Unlock()
	var wg sync.WaitGroup
	for _, f := range h.hooks {
		wg.Go(func() { f(ctx) })
	}
	wg.Wait()
	return nil
}
