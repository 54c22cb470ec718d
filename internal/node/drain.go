package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// Drainer is a [Service] that runs handlers, which may use any other service.
type Drainer interface {
	// Drain stops accepting work and waits for the running handlers. It must return about a second after ctx is done,
	// at the latest. The node calls it at most once, concurrently for all services.
	Drain(ctx context.Context)
}

// HandlerRunner is a [Service] whose handlers are the program's code, and can therefore outlast a shutdown.
type HandlerRunner interface {
	// RunsHandlers reports whether a handler is running.
	RunsHandlers() bool
}

// drainState is the state of the first phase of a graceful shutdown.
type drainState struct {
	started  atomic.Bool        // written with Node.mu held
	work     map[*work]struct{} // guarded by Node.mu
	handlers atomic.Int64       // see Node.TrackHandler
	done     chan struct{}      // closed when the phase is over
	took     time.Duration      // written before done is closed
}

// work is a registration of [Node.StartWork].
type work struct {
	stop, cancel func()
	done         chan struct{}
}

// DrainTimeout returns how long running handlers may continue during a shutdown.
func (n *Node) DrainTimeout() time.Duration { return n.ShutdownGrace * 3 / 4 }

// Draining reports whether a graceful shutdown has started.
func (n *Node) Draining() bool { return n.drain.started.Load() }

// StartWork makes [Node.Drain] wait until finish is called. It is for handlers that belong to no service. Drain calls stop
// when it starts, and cancel after the drain timeout; neither may block. ok is false if the node is already draining.
func (n *Node) StartWork(stop, cancel func()) (finish func(), ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.Draining() {
		return nil, false
	}
	w := &work{stop, cancel, make(chan struct{})}
	n.drain.work[w] = struct{}{}
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.drain.work, w)
		close(w.done)
	}, true
}

// Drain is the first phase of [Node.Close]: the node stops accepting work and waits for its running handlers. All services
// stay open, and more can be attached. Drain is idempotent, and every call waits until the phase is over.
func (n *Node) Drain() {
	n.mu.Lock()
	repeated := n.drain.started.Swap(true)
	services, running := slices.Clone(n.services), maps.Clone(n.drain.work)
	n.mu.Unlock()
	if repeated {
		<-n.drain.done
		return
	}
	defer close(n.drain.done)
	start := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), n.DrainTimeout())
	defer cancel()
	var draining sync.WaitGroup
	for _, a := range services {
		if d, ok := a.service.(Drainer); ok {
			draining.Go(func() { d.Drain(ctx) })
		}
	}
	for w := range running {
		draining.Go(func() {
			w.stop()
			if !chans.Wait(ctx, w.done) {
				w.cancel()
				chans.WaitFor(n.ShutdownGrace/10, w.done)
			}
		})
	}
	chans.WaitGrace(ctx, n.overrunLimit(), chans.Go(draining.Wait)) // a blocked service is reported when it is closed
	n.drain.took = time.Since(start)
}

// TrackHandler makes [Node.AwaitHandlers] wait until returned is called. It is for handlers that belong to no service.
func (n *Node) TrackHandler() (returned func()) {
	n.drain.handlers.Add(1)
	return func() { n.drain.handlers.Add(-1) }
}

// AwaitHandlers waits until no handler of the program is running. It returns false if ctx is done first.
func (n *Node) AwaitHandlers(ctx context.Context) bool {
	const pollInterval = 10 * time.Millisecond // only a shutdown with a late handler waits
	for n.runsHandlers() {
		if !backoff.Sleep(ctx, pollInterval) {
			return false
		}
	}
	return true
}

func (n *Node) runsHandlers() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.drain.handlers.Load() > 0 || slices.ContainsFunc(n.services, func(a attached) bool {
		r, ok := a.service.(HandlerRunner)
		return ok && r.RunsHandlers()
	})
}

type workKey struct{}

// WithWork marks the context of a handler that [Node.Drain] waits for. The functions of a draining node still accept local
// calls with such a context.
func WithWork(ctx context.Context) context.Context { return context.WithValue(ctx, workKey{}, true) }

// IsWork reports whether ctx is derived from a result of [WithWork].
func IsWork(ctx context.Context) bool { return ctx.Value(workKey{}) != nil }
