package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/admission"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/metric"
)

// HandlerConfig describes a function to serve.
type HandlerConfig struct {
	Function          id.ID
	Name              string
	Request, Response string // types, as in wire.Frame
	Concurrency       int    // maximum number of running calls
	Queue             int    // maximum number of waiting calls
	Policy            admission.Policy
	Stream            bool // the answers are streams of items

	// Resolve returns the decoder for requests of a caller's type. It fails if the types of the caller do not
	// fit those of the function. It must be safe for concurrent use.
	Resolve func(request, response string) (any, error)

	// Serve runs a call and returns its answer or its failure. It calls the program's function.
	Serve func(ctx context.Context, c *Call) ([]byte, *wire.Failure)
}

// maxTurned is the maximum number of callers whose rejection is remembered.
const maxTurned = 1000

// Handler serves a function.
type Handler struct {
	svc       *Service
	cfg       HandlerConfig
	admission *admission.Controller // nil: all callers are allowed
	numbers   handlerNumbers
	took      prometheus.Observer
	latest    latest

	releaseValidators func() // removes their warnings from the node's status

	answers sync.WaitGroup // running calls and unsent answers

	mu     sync.Mutex // guards the following fields
	gate   gate
	live   map[*Call]struct{}  // running calls
	turned map[id.PeerID]error // callers that are not allowed, and why; at most maxTurned
	drains bool                // the node closes: only functions of this node may still call this one
	closed bool
	idle   chan struct{} // closed after Close when no call runs
}

// Serve starts serving a function and adds it to this node's entry in the catalog.
func (s *Service) Serve(cfg HandlerConfig) (*Handler, error) {
	h := &Handler{svc: s, cfg: cfg, gate: gate{most: cfg.Concurrency, waits: cfg.Queue}, live: make(map[*Call]struct{}), turned: make(map[id.PeerID]error), idle: make(chan struct{})}
	if len(cfg.Policy.Require)+len(cfg.Policy.Validators) > 0 {
		h.admission = admission.New(cfg.Policy, s.rt.RunCheck)
	}
	s.mu.Lock()
	if s.closing.Load() {
		s.mu.Unlock()
		return nil, ErrClosed
	}
	if s.handlers[cfg.Function] != nil {
		s.mu.Unlock()
		return nil, fmt.Errorf("this node serves %q already", cfg.Name)
	}
	h.numbers.load = func() (running, waiting int) {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.gate.running, h.gate.waiting
	}
	label := metric.Label(cfg.Name, cfg.Function)
	s.metrics.handlers.Add(metric.Key{Name: label, ID: cfg.Function.Short()}, &h.numbers)
	h.took = s.metrics.took.WithLabelValues(label)
	h.releaseValidators = s.node.UseValidators(cfg.Policy.Validators)
	s.handlers[cfg.Function] = h
	s.serving[h] = struct{}{}
	s.mu.Unlock()
	if err := s.node.Agent.AddFunction(cfg.Function, cfg.Name); err != nil {
		h.Close(context.Background())
		return nil, fmt.Errorf("enter function %q in the peer entry: %w", cfg.Name, err)
	}
	s.rt.Wake()
	return h, nil
}

// Close withdraws the function. It rejects waiting calls, so that their callers choose other handlers, and
// waits for running ones. When ctx ends, it cancels them and still waits, but not until they are answered; then
// it returns false.
func (h *Handler) Close(ctx context.Context) (done bool) {
	h.releaseValidators()
	s := h.svc
	s.mu.Lock()
	there := s.handlers[h.cfg.Function] == h
	if there {
		delete(s.handlers, h.cfg.Function)
	}
	s.mu.Unlock()
	if there {
		if err := s.node.Agent.RemoveFunctions(h.cfg.Function); err != nil && !errors.Is(err, discovery.ErrClosed) {
			s.log.Warn("cannot withdraw a function from the peer entry", "function", h.cfg.Name, "err", err)
		}
	}
	h.mu.Lock()
	if !h.closed {
		h.closed = true
		h.clearLocked(func(*Call) bool { return false })
		if h.gate.running == 0 {
			close(h.idle)
		}
	}
	h.mu.Unlock()
	answered := make(chan struct{})
	go func() { // ends soon after the links of callers that do not read
		h.answers.Wait()
		s.mu.Lock()
		delete(s.serving, h)
		s.mu.Unlock()
		close(answered)
	}()
	select {
	case <-answered:
		done = true
	case <-ctx.Done():
		h.mu.Lock()
		for c := range h.live {
			c.cancel()
		}
		h.mu.Unlock()
		<-h.idle
	}
	if there {
		s.metrics.handlers.Remove(&h.numbers)
	}
	return done
}

// drain rejects all calls but those of functions that run on this node.
func (h *Handler) drain() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drains = true
	h.clearLocked(func(c *Call) bool { return c.nested })
}

// clearLocked rejects the waiting calls but those that keep returns true for.
func (h *Handler) clearLocked(keep func(*Call) bool) {
	for _, c := range h.gate.clear(keep) {
		h.turnAway(c, wire.Busy, link.CodeShutdown)
	}
}

// turnAway rejects a call without blocking. The mutex is held.
func (h *Handler) turnAway(c *Call, o wire.Outcome, code link.Code) {
	h.answers.Add(1)
	h.svc.rt.Tasks.Go(func() {
		defer h.answers.Done()
		c.refuse(o, code, "")
	})
}

// HandlerStats are the counters of a handler, see functions.HandlerStats.
type HandlerStats struct {
	Served, Failed, Refused uint64
	Running, Waiting        int
}

// Stats returns the numbers of the handler.
func (h *Handler) Stats() HandlerStats {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := &h.numbers
	return HandlerStats{uint64(n.served.Get()), uint64(n.failed.Get()), uint64(n.refused.Get()), h.gate.running, h.gate.waiting}
}

// Refusals returns the callers that were rejected last because they are not allowed, and why.
func (h *Handler) Refusals() map[id.PeerID]error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return maps.Clone(h.turned)
}

// load returns the load that each answer tells the caller, see gate.load.
func (h *Handler) load() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.gate.load()
}

// admit returns the failure for a caller that is not allowed, or nil.
func (h *Handler) admit(caller id.PeerID) *wire.Failure {
	if h.admission == nil {
		return nil
	}
	info, known := h.svc.peer(caller)
	if !known {
		return refusal(wire.Busy, link.CodeUnknownPeer, "")
	}
	v := h.admission.Check(info, time.Now())
	f := refusal(wire.Busy, link.CodeFunctionNotAllowed, v.Reason)
	f.Detail = uint64(info.Version().Update)
	switch v.Decision {
	case admission.Allowed:
		return nil
	case admission.Denied:
		f.Outcome = wire.Refused
	}
	return f
}

// expel ends the streams to callers that are not allowed any more. Other calls run to their end.
func (h *Handler) expel() {
	if h.admission == nil || !h.cfg.Stream {
		return
	}
	h.mu.Lock()
	calls := slices.Collect(maps.Keys(h.live))
	h.mu.Unlock()
	for _, c := range calls {
		if f := h.admit(c.caller); f != nil && f.Outcome == wire.Refused {
			why := &Refusal{link.Code(f.Code), f.Text}
			if c.expelled.CompareAndSwap(nil, why) {
				h.mu.Lock()
				h.turnedLocked(c.caller, why)
				h.mu.Unlock()
				c.cancel()
			}
		}
	}
}

// turnedLocked records why a caller is not allowed.
func (h *Handler) turnedLocked(caller id.PeerID, why error) {
	if h.turned[caller] == nil && len(h.turned) >= maxTurned {
		for other := range h.turned {
			delete(h.turned, other)
			break
		}
	}
	h.turned[caller] = why
}

// recheck returns a *Refusal if a caller is not allowed any more. It waits while tickets are being checked.
func (h *Handler) recheck(ctx context.Context, caller id.PeerID) error {
	for h.admission != nil {
		h.svc.mu.Lock()
		pass := h.svc.linked
		h.svc.mu.Unlock()
		f := h.admit(caller)
		switch {
		case f == nil, f.Code == uint64(link.CodeUnknownPeer): // the link tells when it is gone
			return nil
		case f.Outcome == wire.Refused:
			return &Refusal{link.Code(f.Code), f.Text}
		}
		select {
		case <-pass: // follows each check
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func refusal(o wire.Outcome, code link.Code, why string) *wire.Failure {
	return &wire.Failure{Outcome: o, Code: uint64(code), Text: why[:min(len(why), wire.MaxText)]}
}

// begin admits a call whose request has arrived as a whole.
func (h *Handler) begin(c *Call) {
	if f := h.admit(c.caller); f != nil {
		h.numbers.refused.Add(1)
		if f.Outcome == wire.Refused {
			h.mu.Lock()
			h.turnedLocked(c.caller, &Refusal{link.Code(f.Code), f.Text})
			h.mu.Unlock()
		}
		c.end(nil, f)
		return
	}
	h.mu.Lock()
	delete(h.turned, c.caller)
	if h.closed || h.drains && !c.nested {
		h.mu.Unlock()
		c.refuse(wire.Busy, link.CodeShutdown, "")
		return
	}
	defer h.mu.Unlock()
	now, turned := h.gate.arrive(c)
	switch {
	case now:
		h.startLocked(c)
	case turned != c:
		c.unwait = context.AfterFunc(&c.ctx, func() { h.giveUp(c) })
	}
	if turned != nil {
		h.numbers.refused.Add(1)
		h.turnAway(turned, wire.Busy, link.CodeOverloaded)
	}
}

// startLocked starts the goroutine of a call that has a place.
func (h *Handler) startLocked(c *Call) {
	h.live[c] = struct{}{}
	h.answers.Add(1)
	h.svc.running.Add(1)
	h.svc.rt.Tasks.Add(1)
	go h.work(c)
}

// giveUp forgets a call that has waited for too long.
func (h *Handler) giveUp(c *Call) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.gate.remove(c) {
		h.turnAway(c, wire.Busy, link.CodeTimeout)
	}
}

// work runs a call and answers it.
func (h *Handler) work(c *Call) {
	defer h.svc.rt.Tasks.Done()
	defer h.answers.Done()
	if c.unwait != nil {
		c.unwait()
	}
	began := time.Now()
	var answer []byte
	failure := &ended
	defer func() { h.finish(c, began, answer, failure) }() // also if the function ends its goroutine
	answer, failure = h.run(c)
	if why := c.expelled.Load(); why != nil {
		answer, failure = nil, &wire.Failure{Code: codePermissionDenied, Text: why.Error()}
	}
}

// ended is the failure of a function that has called runtime.Goexit, as t.Fatal does.
var ended = wire.Failure{Code: codeInternal, Text: "the function has ended its goroutine"}

// finish starts the next waiting call and answers the one that has ended. It frees the place before it sends
// the answer, so that a caller that does not read blocks no other call.
func (h *Handler) finish(c *Call, began time.Time, answer []byte, failure *wire.Failure) {
	took := time.Since(began)
	h.took.Observe(took.Seconds())
	h.latest.add(took)
	switch {
	case failure == nil:
		h.numbers.served.Add(1)
	case failure.Outcome == wire.Failed:
		h.numbers.fail(failure.Code)
	default:
		h.numbers.refused.Add(1)
	}
	h.mu.Lock()
	delete(h.live, c)
	if next := h.gate.leave(); next != nil {
		h.startLocked(next)
	}
	if h.closed && h.gate.running == 0 {
		close(h.idle)
	}
	h.mu.Unlock()
	h.svc.completed()
	c.end(answer, failure)
}

// run calls the program's function. A panic fails this call only.
func (h *Handler) run(c *Call) (answer []byte, failure *wire.Failure) {
	defer func() {
		if v := recover(); v != nil {
			h.svc.log.Error("a function has panicked", "function", h.cfg.Name, "panic", fmt.Sprint(v), "stack", string(debug.Stack()))
			answer, failure = nil, &wire.Failure{Code: codeInternal, Text: "the function has panicked"}
		}
	}()
	switch {
	case c.ctx.Err() != nil:
		return nil, refusal(wire.Busy, link.CodeTimeout, "")
	case c.port.full():
		return nil, refusal(wire.Busy, link.CodeOverloaded, "too many answers wait for the caller")
	}
	if c.unwait != nil { // it has waited
		if f := h.admit(c.caller); f != nil {
			return nil, f
		}
	}
	if c.parent != nil {
		return h.serveTraced(c)
	}
	return h.cfg.Serve(&c.ctx, c)
}

// Error codes, see functions.Code.
const (
	codeCanceled         = 1
	codePermissionDenied = 7
	codeInternal         = 13
)
