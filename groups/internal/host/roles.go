package host

import (
	"context"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// roles runs the loop and the applier of a group on goroutines from the node's worker pool. At most one goroutine is in
// each role, and wg counts every goroutine that is in a role.
type roles struct {
	g         *Group
	asLoop    func() // workAsLoop, cached to avoid allocations
	asApplier func() // workAsApplier, cached to avoid allocations
	wg        sync.WaitGroup
}

func (r *roles) init(g *Group) { r.g, r.asLoop, r.asApplier = g, r.workAsLoop, r.workAsApplier }

// startLoopLocked starts a loop unless one is running.
func (r *roles) startLoopLocked() {
	if r.g.mailbox.claim() {
		r.wg.Add(1)
		r.g.svc.workers.run(r.asLoop)
	}
}

// startApplierLocked starts an applier if tasks are waiting and none is running.
func (r *roles) startApplierLocked() {
	if r.g.applyQueue.claim() {
		r.wg.Add(1)
		r.g.svc.workers.run(r.asApplier)
	}
}

// workAsLoop and workAsApplier are the jobs that a group submits to the worker pool. Each starts in one role and
// alternates between the two roles as long as the other role has work and no goroutine.
func (r *roles) workAsLoop() {
	defer r.wg.Done()
	for r.g.loop.run() && r.g.applier.run() {
	}
}

func (r *roles) workAsApplier() {
	defer r.wg.Done()
	for r.g.applier.run() && r.g.loop.run() {
	}
}

// stopGrace is how long a stopping group waits for running application code, such as Apply, to return.
const stopGrace = time.Second

// awaitExit waits for all goroutines of the group to exit, at most until stopGrace after ctx is done. It returns a
// channel that is closed when they have exited.
func (r *roles) awaitExit(ctx context.Context) <-chan struct{} {
	exited := chans.Go(func() {
		r.wg.Wait()
		r.g.snapshots.Wait()
	})
	chans.WaitGrace(ctx, stopGrace, exited)
	return exited
}
