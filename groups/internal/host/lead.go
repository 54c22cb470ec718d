package host

import (
	"bytes"
	"context"
	"log/slog"
	"runtime"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
)

// leadCalls tracks the calls of Lead on a member, and reports them to the engine; see core.Work.
type leadCalls struct {
	node    *node.Node
	log     *slog.Logger
	report  func(core.Work) // passes the flags to the engine; called with mu held
	changed chan struct{}   // capacity 1; only the goroutine that closes the group waits for it

	mu             sync.Mutex // guards the following fields, and the function of each call
	all            map[*LeadCall]struct{}
	failedAt       time.Time // time of the latest failure of a function
	failurePending bool      // that failure was not reported to the engine, because another function works
}

// LeadCall is one call of Lead. Its methods must be called from the goroutine of that call.
type LeadCall struct {
	calls     *leadCalls
	goroutine string
	function  *leadFunction // nil between leaderships
}

// leadFunction is one run of the program's function, including the wait for its token.
type leadFunction struct {
	cancel  context.CancelFunc
	stuck   bool // it has not returned within Node.DrainTimeout after its cancellation
	closing bool // it is in a call of Close or Leave, which therefore cannot wait for it
	// A function that starts just after a failure may be a retry, so it does not count as working until it has run for as long as the
	// engine remembers a failure. Two functions that fail in turn would otherwise keep the leadership for each other.
	onProbation bool
}

// works reports whether the function keeps the leadership on this member if another function fails or is stuck.
func (f *leadFunction) works() bool { return !f.stuck && !f.onProbation }

// StartLead makes the member a candidate until End is called.
func (g *Group) StartLead() *LeadCall {
	g.leads.CompareAndSwap(nil, &leadCalls{
		node: g.svc.node, log: g.log, changed: make(chan struct{}, 1), all: make(map[*LeadCall]struct{}),
		report: func(flags core.Work) { g.post(func(b *batch) { b.work = b.work&core.WorkFailed | flags }) },
	})
	l := g.leads.Load()
	c := &LeadCall{calls: l, goroutine: currentGoroutine()}
	l.update(func() { l.all[c] = struct{}{} })
	return c
}

// End ends the call. failed is set if its function has returned an error or has panicked.
func (c *LeadCall) End(failed bool) {
	l := c.calls
	l.update(func() {
		delete(l.all, c)
		if failed {
			l.failedAt, l.failurePending = time.Now(), true
		}
	})
}

// Run calls work, for which the next leader and a closing group then wait. cancel must end ctx, which is the context of work.
func (c *LeadCall) Run(ctx context.Context, cancel context.CancelFunc, work func() error) error {
	l, f := c.calls, &leadFunction{cancel: cancel}
	l.update(func() { c.function, f.onProbation = f, time.Since(l.failedAt) < core.FailureMemory })
	defer l.update(func() { c.function = nil })
	var watcher sync.WaitGroup
	defer watcher.Wait()
	running, returned := context.WithCancel(context.Background())
	defer returned()
	if f.onProbation {
		watcher.Go(func() {
			if !chans.WaitFor(core.FailureMemory, running.Done()) {
				l.update(func() { f.onProbation = false })
			}
		})
	}
	watcher.Go(func() {
		limit := l.node.DrainTimeout()
		if chans.Wait(running, ctx.Done()) && !chans.WaitFor(limit, running.Done()) {
			l.log.Warn("the function of Lead has not returned after the end of its context, so the next leader does not wait for it", "waited", limit)
			l.update(func() { f.stuck = true })
		}
	})
	return work()
}

// update calls change with mu held, and reports the result to the engine.
func (l *leadCalls) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
	flags := core.WorkChanged
	// The engine reacts to a failed or stuck function with a transfer of the leadership, which would interrupt a working function.
	working := l.hasFunction((*leadFunction).works)
	stuck := !working && l.hasFunction(func(f *leadFunction) bool { return f.stuck })
	if len(l.all) > 0 && !stuck {
		flags |= core.WorkWanted
	}
	if l.failurePending && !working {
		l.failurePending = false
		if time.Since(l.failedAt) < core.FailureMemory { // the engine would have forgotten an older failure
			flags |= core.WorkFailed
		}
	}
	if l.hasFunction(func(*leadFunction) bool { return true }) {
		flags |= core.WorkRunning
	}
	l.report(flags)
	chans.Signal(l.changed)
}

// hasFunction reports whether a running function matches. The caller must hold mu.
func (l *leadCalls) hasFunction(match func(*leadFunction) bool) bool {
	for c := range l.all {
		if c.function != nil && match(c.function) {
			return true
		}
	}
	return false
}

// BeforeClose must be called by each goroutine that is about to wait for the group to close, because it may run a function of Lead. It
// must call after if the group may have stayed open.
func (g *Group) BeforeClose() (after func()) {
	g.leads.Load().setClosing(true)
	return func() { g.leads.Load().setClosing(false) }
}

// setClosing records whether the function that runs on the calling goroutine is closing the group. l may be nil.
func (l *leadCalls) setClosing(closing bool) {
	if l == nil {
		return
	}
	l.update(func() {
		caller := currentGoroutine()
		for c := range l.all {
			if c.function != nil && c.goroutine == caller {
				c.function.closing = closing
			}
		}
	})
}

var _ node.CloseObserver = (*Service)(nil)

// BeforeClose implements node.CloseObserver.
func (s *Service) BeforeClose() {
	for _, g := range s.allGroups() {
		g.BeforeClose()
	}
}

// awaitFunctions cancels the functions of Lead and waits until they have returned or are stuck, or until ctx is done.
// The next leader waits for them only as long as the bonds in s are open. It returns the time that it has waited. l may
// be nil.
func (l *leadCalls) awaitFunctions(ctx context.Context, s *State) time.Duration {
	if l == nil || len(s.Bonds) == 0 {
		return 0
	}
	start := time.Now()
	mustWait := func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.hasFunction(func(f *leadFunction) bool {
			f.cancel()
			return !f.stuck && !f.closing
		})
	}
	for mustWait() && chans.Wait(ctx, l.changed) {
	}
	return time.Since(start)
}

// currentGoroutine returns the number of the calling goroutine. Close has no context that could identify its caller.
func currentGoroutine() string {
	var buf [32]byte
	header := buf[:runtime.Stack(buf[:], false)] // "goroutine 7 [running]:"
	return string(bytes.Fields(header)[1])
}
