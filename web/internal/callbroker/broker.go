// Package callbroker lets workers in other processes serve functions by polling a node for calls.
//
// A node serves a function while workers poll it, and hands each call to one poll. The call stays in the memory of that
// node. Its id names the node, so any other node can forward the worker's reports to it.
package callbroker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// linger is how long a node serves a function after the last poll or call has ended. It covers the time until the
	// worker polls again, possibly at another node.
	linger = 3 * time.Second

	// A call that finds no poll waits for one, and is then declined. It waits for sharedWait if another node also
	// serves the function, because an idle worker may be there, and for soleWait otherwise.
	sharedWait = 10 * time.Millisecond
	soleWait   = time.Second

	// closeTimeout limits how long a withdrawal waits for callers to read their responses.
	closeTimeout = time.Second

	// MaxFunctions is the maximum number of functions that workers serve through one node.
	MaxFunctions = 100
)

// Errors of [Broker.Take].
var (
	ErrTooManyFunctions = fmt.Errorf("workers already serve %d functions through this node", MaxFunctions)
	ErrServedByProgram  = errors.New("the program of this node serves the function itself")
)

// Broker connects the callers and the workers of one node. It is safe for concurrent use.
type Broker struct {
	net *mosaik.Network
	rt  service.Runtime

	// serving is a lock that is held while a handler is started or closed, so that each name has at most one. Closing waits
	// for running calls, so a mutex would stop virtual time.
	serving chan struct{}

	mu        sync.Mutex // guards the following fields and the mutable fields of each function
	functions map[string]*function
	calls     map[string]*call // calls that are offered to workers or running, by secret

	closing  chan struct{} // closed, with mu held, when workers get no more calls
	finished chan struct{} // closed, with mu held, when in addition no call is left
}

// function is a function that this node serves for workers.
type function struct {
	name       string
	handler    *functions.Handler
	dispatcher dispatcher
	// withdrawn is closed when the function accepts no more calls.
	withdrawn chan struct{}

	users     int           // waiting polls and running calls
	idleSince time.Time     // when users last became zero
	shared    chan struct{} // closed while another node serves the function
}

// call is the node's state of a call.
type call struct {
	ctx      context.Context // ends with the caller's call
	function string
	secret   string // the random part of the id
	argument string
	worker   *worker            // set by the dispatcher
	lease    chan time.Duration // delivers the lease from the poll that has received the call; zero declines the call
	extended chan struct{}      // capacity 1; signals a renewal of the lease
	result   chan Report        // capacity 1; written by the goroutine that removes the call from Broker.calls
}

// Call is a call that a worker must run.
type Call struct {
	ID       string
	Argument string    // JSON
	Deadline time.Time // zero if the caller has none
}

// Of returns the broker of a node, and starts it if necessary.
func Of(net *mosaik.Network) (*Broker, error) {
	return node.Attach(node.Of(net), "call broker", func(n *node.Node) (*Broker, error) {
		b := &Broker{net: net, functions: make(map[string]*function), calls: make(map[string]*call)}
		b.serving, b.closing, b.finished = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
		b.rt.Init(n)
		b.rt.Start(service.Handlers{protocol: b.serveReport}, b.reconcile)
		return b, nil
	})
}

// Take serves a function for up to wait, and returns its next call, or nil if none arrives. name must be normalized. The
// worker must send a [Report] within each lease; otherwise the outcome of the call is unknown. workerName identifies
// the polling process. If it is empty, the worker is never avoided.
func (b *Broker) Take(ctx context.Context, name, workerName string, wait, lease time.Duration) (*Call, error) {
	f, err := b.use(name)
	if err != nil {
		return nil, err
	}
	defer b.release(f)
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	p := f.dispatcher.addPoll(workerName)
	select {
	case <-p.matched:
	case <-timeout.C:
	case <-b.closing:
		err = node.ErrClosed
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	c := f.dispatcher.endPoll(p)
	if c == nil {
		return nil, err
	}
	if ctx.Err() != nil {
		c.lease <- 0
		return nil, context.Cause(ctx)
	}
	if chans.Ready(b.closing) {
		c.lease <- 0
		return nil, node.ErrClosed
	}
	b.mu.Lock()
	f.users++ // for the call
	b.mu.Unlock()
	c.lease <- lease
	deadline, _ := c.ctx.Deadline()
	return &Call{ID: b.net.ID().String() + idSeparator + c.secret, Argument: c.argument, Deadline: deadline}, nil
}

// use returns the function with a name, and starts serving it if necessary. The caller must release it.
func (b *Broker) use(name string) (*function, error) {
	if f, err := b.retain(name); f != nil || err != nil {
		return f, err
	}
	b.serving <- struct{}{}
	defer func() { <-b.serving }()
	if f, err := b.retain(name); f != nil || err != nil {
		return f, err
	}
	if serves(b.net.Discovery().Catalog().Local(), name) {
		return nil, ErrServedByProgram
	}
	f := &function{name: name, withdrawn: make(chan struct{}), shared: make(chan struct{}), users: 1}
	var err error
	f.handler, err = functions.ServeJSON(b.net, name, func(ctx context.Context, argument string) (string, error) {
		return b.run(ctx, f, argument)
	})
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.functions[name] = f
	b.rt.Wake()
	return f, nil
}

// retain adds a user to a function that is being served. It returns nil and no error if the function can be started.
func (b *Broker) retain(name string) (*function, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch f := b.functions[name]; {
	case chans.Ready(b.closing):
		return nil, node.ErrClosed
	case f != nil:
		f.users++
		return f, nil
	case len(b.functions) >= MaxFunctions:
		return nil, ErrTooManyFunctions
	default:
		return nil, nil
	}
}

func (b *Broker) release(f *function) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f.users--
	if f.users == 0 {
		f.idleSince = time.Now()
		b.rt.Wake()
	}
}

// run hands a call to a worker and waits for its result. It returns the errors that functions.ServeJSON documents.
func (b *Broker) run(ctx context.Context, f *function, argument string) (string, error) {
	c := &call{
		ctx: ctx, function: f.name, secret: rand.Text(), argument: argument,
		lease: make(chan time.Duration, 1), extended: make(chan struct{}, 1), result: make(chan Report, 1),
	}
	b.mu.Lock()
	b.calls[c.secret] = c
	shared := f.shared
	b.mu.Unlock()
	defer b.remove(c)
	lease := b.offer(f, c, shared)
	if lease == 0 {
		f.dispatcher.finish(c, Report{Kind: Declined}, 0)
		return "", functions.ErrNotBegun
	}
	defer b.release(f)
	start := time.Now()
	r := b.await(c, lease)
	f.dispatcher.finish(c, r, time.Since(start))
	if r.Kind == Running {
		return "", functions.ErrOutcomeUnknown
	}
	return r.outcome()
}

// await returns the final report of a call. Its kind is Running if the lease has expired or the caller has given up.
func (b *Broker) await(c *call, lease time.Duration) Report {
	expiry := time.NewTimer(lease)
	defer expiry.Stop()
	for {
		select {
		case <-c.extended:
			expiry.Reset(lease)
			continue
		case r := <-c.result:
			return r
		case <-expiry.C:
		case <-c.ctx.Done():
		}
		if b.remove(c) {
			return Report{Kind: Running}
		}
		return <-c.result // The result has arrived at the same time.
	}
}

// offer waits for a poll to receive a call. It returns the lease, or zero if no worker has the call.
func (b *Broker) offer(f *function, c *call, shared <-chan struct{}) (lease time.Duration) {
	wait, start := soleWait, time.Now()
	if deadline, ok := c.ctx.Deadline(); ok { // The caller must learn before its deadline that the call has not begun.
		wait = min(wait, deadline.Sub(start)/2)
		if wait < sharedWait {
			wait = 0
		}
	}
	f.dispatcher.addCall(c)
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	for {
		select {
		case lease = <-c.lease:
			return lease
		case <-shared:
			shared = nil
			timeout.Reset(min(wait, sharedWait) - time.Since(start))
			continue
		case <-timeout.C:
			f.dispatcher.expedite(c)
		case <-f.withdrawn:
		case <-b.closing:
		case <-c.ctx.Done():
		}
		matched := f.dispatcher.endOffer(c)
		if matched {
			return <-c.lease
		}
		return 0
	}
}

// remove forgets a call. It returns false if the call was already removed.
func (b *Broker) remove(c *call) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, ok := b.calls[c.secret]
	delete(b.calls, c.secret)
	b.checkFinishedLocked()
	return ok
}

// FinishCalls ends all polls, rejects further ones, and waits until workers have finished their calls or ctx is done.
func (b *Broker) FinishCalls(ctx context.Context) {
	b.stopPolls()
	chans.Wait(ctx, b.finished)
}

func (b *Broker) stopPolls() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !chans.Ready(b.closing) {
		close(b.closing)
	}
	b.checkFinishedLocked()
}

func (b *Broker) checkFinishedLocked() {
	if len(b.calls) == 0 && chans.Ready(b.closing) && !chans.Ready(b.finished) {
		close(b.finished)
	}
}

// reconcile withdraws the functions that have lost their workers, and records which functions other nodes serve. It
// returns the time of the next withdrawal.
func (b *Broker) reconcile() (next time.Time) {
	b.serving <- struct{}{}
	defer func() { <-b.serving }()
	ctx, cancel := context.WithTimeout(b.rt.Context(), closeTimeout)
	defer cancel()
	b.withdraw(ctx, func(f *function) bool {
		f.setShared(b.servedElsewhere(f.name))
		due := f.idleSince.Add(linger)
		switch {
		case f.users > 0:
			return false
		case !time.Now().Before(due):
			return true
		case next.IsZero() || due.Before(next):
			next = due
		}
		return false
	})
	return next
}

func (f *function) setShared(shared bool) {
	select {
	case <-f.shared:
		if !shared {
			f.shared = make(chan struct{})
		}
	default:
		if shared {
			close(f.shared)
		}
	}
}

func (b *Broker) servedElsewhere(name string) bool {
	for p := range b.net.Discovery().Catalog().Peers() {
		if serves(p, name) {
			return true
		}
	}
	return false
}

func serves(p discovery.PeerInfo, name string) bool {
	return slices.ContainsFunc(p.Functions(), func(function id.ID) bool { return p.NameOf(function) == name })
}

// withdraw stops serving the functions that match selects, and waits for their running calls until ctx is done. It calls
// match with b.mu held. The caller holds b.serving.
func (b *Broker) withdraw(ctx context.Context, match func(*function) bool) {
	var closing sync.WaitGroup
	defer closing.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, f := range b.functions {
		if match(f) {
			delete(b.functions, name)
			close(f.withdrawn)
			closing.Go(func() { _ = f.handler.CloseWithin(ctx) }) // It never fails.
		}
	}
}

// Describe implements node.Service. Package functions reports the handlers.
func (b *Broker) Describe(*status.Node) {}

// Close implements node.Service. Until ctx is done, workers can deliver the results of running calls through other nodes.
func (b *Broker) Close(ctx context.Context) error {
	b.serving <- struct{}{}
	b.stopPolls()
	b.withdraw(ctx, func(*function) bool { return true })
	<-b.serving
	b.rt.StopServing()
	b.rt.Cancel()
	b.rt.Wait()
	return nil
}

// Kill implements node.Service.
func (b *Broker) Kill() {
	b.rt.Cancel()
	_ = b.Close(b.rt.Context()) // It never fails.
}
