package engine

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unique"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/status"
)

// CallerConfig describes a function to call.
type CallerConfig struct {
	Function          id.ID
	Name              string
	Request, Response string // type strings, as in wire.Frame
	Policy            admission.Policy
	Nearest           bool
	AvoidRejecting    bool
	Idempotent        bool
	Hedge             time.Duration // delay before a second handler is also called; zero disables hedging
	Timeout           time.Duration // applies to calls whose context has no deadline

	// Streams is the caller that the same handle uses for streaming calls, or nil. The node's status shows the two
	// callers as one.
	Streams *Caller

	// Resolve returns the decoder for responses of a different type.
	Resolve func(response string) (any, error)
}

// Outcomes of calls that received no response. Package functions converts them to its own errors.
var (
	ErrNotBegun = errors.New("no function was called")
	ErrUnknown  = errors.New("outcome unknown")
)

// Caller calls a function on any node that serves it.
type Caller struct {
	svc       *Service
	cfg       CallerConfig
	admission *admission.Controller // nil if all handlers are allowed
	signature unique.Handle[signature]
	metrics   callerMetrics
	latency   prometheus.Observer
	recent    latencyWindow
	resolved  atomic.Pointer[resolvedType] // cached decoder for the most recent foreign response type
	handOffs  chan *candidate              // unbuffered; passes a full handler to a waiting call in handOff
	leftovers chan *candidate              // like handOffs, for calls that are unlikely to meet their deadline
	board     *scoreboard

	releaseValidators func() // removes the validators' warnings from the node's status

	mu           sync.Mutex // guards the following fields and the candidates
	candidates   []*candidate
	localVersion discovery.Version   // version of this node's entry in the catalog
	changed      chan struct{}       // closed and replaced when the candidates change
	denied       map[id.PeerID]error // the reason for each node whose ticket this caller rejects
	closed       bool
}

// Caller returns a new caller, which must be closed.
func (s *Service) Caller(cfg CallerConfig) (*Caller, error) {
	c := &Caller{svc: s, cfg: cfg, changed: make(chan struct{}), handOffs: make(chan *candidate), leftovers: make(chan *candidate),
		signature: unique.Make(signature{cfg.Function, cfg.Request, cfg.Response})}
	if len(cfg.Policy.Require)+len(cfg.Policy.Validators) > 0 {
		cfg.Policy.Log = s.log
		c.admission = admission.New(cfg.Policy, s.rt.RunCheck)
	}
	s.mu.Lock()
	if s.closing.Load() || s.callers == nil {
		s.mu.Unlock()
		return nil, ErrClosed
	}
	c.releaseValidators = s.node.UseValidators(cfg.Policy.Validators)
	s.callers[c] = struct{}{}
	c.board = s.openScoreboardLocked(cfg.Function, cfg.Name)
	if cfg.AvoidRejecting {
		c.board.strictCallers.Add(1)
	}
	s.mu.Unlock()
	label := metric.Label(cfg.Name, cfg.Function)
	s.metrics.callers.Add(metric.Key{Name: label, ID: cfg.Function.Short()}, &c.metrics)
	c.latency = s.metrics.calls.WithLabelValues(label)
	c.update(time.Now())
	return c, nil
}

// Close fails the calls that are waiting for a handler with ErrClosed.
func (c *Caller) Close() {
	c.releaseValidators()
	c.svc.mu.Lock()
	if _, open := c.svc.callers[c]; open {
		delete(c.svc.callers, c)
		c.board.callers--
		if c.cfg.AvoidRejecting {
			c.board.strictCallers.Add(-1)
		}
		c.svc.pruneScoreboardLocked(c.cfg.Function)
	}
	c.svc.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.closed = true
		close(c.changed)
		c.changed = make(chan struct{})
		c.svc.metrics.callers.Remove(&c.metrics)
	}
}

// update rebuilds the list of allowed candidates from the catalog. It returns the candidates whose addresses have changed.
func (c *Caller) update(now time.Time) (moved []id.PeerID) {
	var list []*candidate
	c.mu.Lock()
	defer c.mu.Unlock()
	catalog := c.svc.node.Disc.Catalog() // read under the mutex, so that concurrent updates stay in order
	old := make(map[id.PeerID]*candidate, len(c.candidates))
	for _, cand := range c.candidates {
		old[cand.peer] = cand
	}
	changed := false
	var unmeasured []id.PeerID                               // peers whose round-trip time is unknown
	if v := catalog.Local().Version(); v != c.localVersion { // handlers that rejected this node may accept its new entry
		c.localVersion = v
		for _, cand := range c.candidates {
			changed = cand.clearRejection() || changed
		}
	}
	denied := make(map[id.PeerID]error)
	add := func(info discovery.PeerInfo) {
		if _, lost := info.LostSince(); lost {
			return
		}
		if c.admission != nil {
			if v := c.admission.Check(info, now); v.Decision != admission.Allowed {
				if !v.Since.IsZero() {
					denied[info.ID()] = reason.NewError(status.CodeNotAllowed, link.CodeFunctionNotAllowed.DisconnectReason(v.Reason, false))
				}
				return
			}
		}
		cand := old[info.ID()]
		if cand == nil {
			cand = &candidate{peer: info.ID(), health: c.board.healthOf(info.ID()), onlyFaults: c.cfg.Nearest, rttUnknown: info.ID() != c.svc.self}
			changed = true
		}
		if cand.info.Version() != info.Version() {
			changed = cand.clearRejection() || changed
			if old[cand.peer] != nil && !slices.Equal(cand.info.Addr().Addrs, info.Addr().Addrs) {
				moved = append(moved, cand.peer)
			}
		}
		cand.info = info
		if rtt, ok := info.RTT(); ok {
			cand.rtt, cand.rttUnknown = rtt, false
		}
		if cand.rttUnknown {
			unmeasured = append(unmeasured, cand.peer)
		}
		list = append(list, cand)
	}
	for info := range catalog.WithFunction(c.cfg.Function) {
		add(info)
	}
	// A closing node has withdrawn its functions, but they may still call each other; see Handler.drain.
	if own := catalog.Local(); own.HasFunction(c.cfg.Function) || c.svc.hasWithdrawn(c.cfg.Function) {
		add(own)
	}
	if c.cfg.Nearest && len(unmeasured) > 0 {
		c.svc.node.Agent.Measure(unmeasured)
	}
	if changed || len(list) != len(c.candidates) {
		close(c.changed)
		c.changed = make(chan struct{})
	}
	c.candidates, c.denied = list, denied
	return moved
}

// Candidates returns the nodes that may be called, and a channel that is closed when they change.
func (c *Caller) Candidates() ([]discovery.PeerInfo, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	infos := make([]discovery.PeerInfo, len(c.candidates))
	for i, cand := range c.candidates {
		infos[i] = cand.info
	}
	return infos, c.changed
}

// Closed reports whether the caller is closed.
func (c *Caller) Closed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

// Refusals returns the reason for each handler that rejects this caller or whose ticket this caller rejects.
func (c *Caller) Refusals() map[id.PeerID]error {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := maps.Clone(c.denied)
	for _, cand := range c.candidates {
		if cand.rejection != nil {
			out[cand.peer] = cand.rejection
		}
	}
	return out
}

// WaitReason returns why calls would block, or the empty string if a handler is available.
func (c *Caller) WaitReason() string { return c.waitReason().Text }

func (c *Caller) waitReason() reason.Reason {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.candidates) == 0 && len(c.denied) > 0 {
		return reason.New(status.CodeNotAllowed, "no node that serves the function is allowed: "+strings.Join(c.svc.formatRefusals(c.denied), "; "))
	}
	if len(c.candidates) == 0 {
		return reason.New(status.CodeNoHandler, "no node serves the function")
	}
	now := time.Now()
	if err := c.rejectedByAllLocked(now); err != nil {
		return reason.New(refusalCode(err), err.Error())
	}
	for _, cand := range c.candidates {
		if !now.Before(cand.retryAt) {
			return reason.Reason{}
		}
	}
	return reason.New(status.CodeHandlersBusy, "all handlers are busy or unreachable")
}

// resolvedType is the cached result of CallerConfig.Resolve for one response type.
type resolvedType struct {
	response string
	types    any
	err      error
}

// decoderFor returns the decoder for a response type. It returns nil for the empty string, which stands for the
// caller's own type.
func (c *Caller) decoderFor(response string) (any, error) {
	if response == "" {
		return nil, nil
	}
	r := c.resolved.Load()
	if r == nil || r.response != response {
		r = &resolvedType{response: response}
		r.types, r.err = c.cfg.Resolve(response)
		c.resolved.Store(r)
	}
	if r.err != nil {
		return nil, &Failure{wire.Failure{Code: codeInternal, Text: "cannot decode the response: " + r.err.Error()}}
	}
	return r.types, nil
}
