package engine

import (
	"context"
	"sync"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node/service"
)

// Lifetime runs the background goroutines of a handle, and closes what is built on it. Start and OnClose may be called
// only while the handle is being opened. The other methods are safe for concurrent use.
type Lifetime struct {
	// Context is canceled with the cause groups.ErrClosed when the handle is closed.
	Context context.Context
	Cancel  context.CancelFunc

	tasks   *service.TaskGroup // shared with the handle's proxies
	closers []func()
}

// Start derives the context from parent.
func (l *Lifetime) Start(parent context.Context) {
	ctx, cancel := context.WithCancelCause(parent)
	l.Context, l.Cancel = ctx, func() { cancel(groups.ErrClosed) }
}

// Go runs f in a goroutine that closing the handle waits for. The handle must not be closed yet.
func (l *Lifetime) Go(f func()) { l.tasks.Go(f) }

// TryGo is like Go, but returns false and does not run f if the handle is closed.
func (l *Lifetime) TryGo(f func()) bool { return l.tasks.TryGo(f) }

// OnClose registers a function that closes something built on the handle. The function can still execute commands.
func (l *Lifetime) OnClose(f func()) { l.closers = append(l.closers, f) }

// RunClosers calls the functions that OnClose has registered.
func (l *Lifetime) RunClosers() {
	for _, f := range l.closers {
		f()
	}
}

// stop cancels the context and waits for the goroutines.
func (l *Lifetime) stop() {
	l.tasks.Close()
	l.Cancel()
	l.tasks.Wait()
}

// ShutdownHooks holds the functions that run when the network is closed, before the node leaves its groups. They
// release the locks and jobs of handles that are still open. It is safe for concurrent use.
type ShutdownHooks struct {
	mu    sync.Mutex
	next  int
	hooks map[int]func(context.Context)
	done  <-chan struct{} // nil before Close; closed when the hooks have returned
}

// add registers a hook; see [Collection.OnShutdown].
func (h *ShutdownHooks) add(f func(context.Context)) (unregister func()) {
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
		delete(h.hooks, n)
		done := h.done
		h.mu.Unlock()
		if done != nil {
			<-done // the hook may still be using its handle
		}
	}
}

// Close implements node.Service.
func (h *ShutdownHooks) Close(ctx context.Context) error {
	h.mu.Lock()
	var wg sync.WaitGroup
	for _, f := range h.hooks {
		wg.Go(func() { f(ctx) })
	}
	h.done = chans.Go(wg.Wait)
	h.mu.Unlock()
	wg.Wait()
	return nil
}
