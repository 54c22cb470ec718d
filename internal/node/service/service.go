// Package service contains the parts that the services of a node have in common: a reconcile loop with its protocol
// handlers, a group of background goroutines, and the request for a peer's schema.
package service

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Runtime runs the reconcile loop, the protocol handlers and the background goroutines of one service. Call Init and
// then Start. To shut down, call StopServing, Cancel and Wait, in that order. After Start, all methods are safe for
// concurrent use.
type Runtime struct {
	// Tasks tracks the loop and the other background goroutines of the service.
	Tasks TaskGroup

	node     *node.Node
	handlers Handlers
	ctx      context.Context
	cancel   context.CancelFunc
	wake     chan struct{} // capacity 1; requests a pass of the loop
	loopDone chan struct{} // closed when the loop has exited
}

// Handlers maps protocol ids to the handlers of their incoming streams.
type Handlers map[string]func(transport.Stream)

// Init prepares the runtime for a service of n. It starts no goroutine.
func (r *Runtime) Init(n *node.Node) {
	r.node = n
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.wake = make(chan struct{}, 1)
	r.loopDone = make(chan struct{})
}

// Start registers the handlers and starts the loop. The loop calls reconcile immediately, after each Wake, and whenever
// the catalog changes. reconcile returns the time at which it must be called again, or the zero time if it has no
// deadline.
func (r *Runtime) Start(handlers Handlers, reconcile func() time.Time) {
	r.handlers = handlers
	for protocol, handler := range handlers {
		r.node.Host.Handle(protocol, handler)
	}
	r.Tasks.Go(func() { r.loop(reconcile) })
}

func (r *Runtime) loop(reconcile func() time.Time) {
	defer close(r.loopDone)
	changed, stop := r.node.Disc.Watch()
	defer stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-r.wake:
		case <-changed:
		case <-timer.C:
		case <-r.ctx.Done():
			return
		}
		if next := reconcile(); !next.IsZero() {
			timer.Reset(max(0, time.Until(next)))
		}
	}
}

// Context returns the context of the service, which Cancel cancels.
func (r *Runtime) Context() context.Context { return r.ctx }

// LoopDone returns a channel that is closed when the loop has exited.
func (r *Runtime) LoopDone() <-chan struct{} { return r.loopDone }

// Wake requests a pass of the loop. It does not block, and requests that arrive before the pass starts are coalesced.
func (r *Runtime) Wake() { chans.Signal(r.wake) }

// RunCheck runs a ticket check in a background goroutine, and wakes the loop if the check reports a new verdict. It does
// nothing once Wait has been called.
func (r *Runtime) RunCheck(check func(context.Context) bool) {
	r.Tasks.TryGo(func() {
		if check(r.ctx) {
			r.Wake()
		}
	})
}

// StopServing replaces the handlers with a handler that rejects new streams. Open streams are not affected.
func (r *Runtime) StopServing() {
	for protocol := range r.handlers {
		r.node.Host.Handle(protocol, transport.Reject)
	}
}

// Cancel cancels the context of the service, which stops the loop. It is idempotent.
func (r *Runtime) Cancel() { r.cancel() }

// Wait closes Tasks and waits for the loop and all other background goroutines to exit.
func (r *Runtime) Wait() {
	r.Tasks.Close()
	r.Tasks.Wait()
}
