// Package engine transports encoded calls between the nodes of a network. Package functions adds types.
//
// On each node, a [Service] holds the handlers and the callers. A call is sent from the calling goroutine over a link
// to the handler's node, where the function runs in a new goroutine. A loop updates each caller's candidate handlers
// when the catalog changes.
package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

// ErrClosed reports that a handler, a caller or the node is closed.
var ErrClosed = errors.New("closed")

// reconcileInterval is the maximum time between two passes of the loop while there are links.
const reconcileInterval = time.Second

// Service serves and calls functions on one node.
type Service struct {
	node    *node.Node
	host    transport.Host
	self    id.PeerID
	log     *slog.Logger
	metrics *metrics
	// requests and responses limit the calls in flight and the unsent responses of all callers together.
	requests, responses *memory.Pool

	rt      service.Runtime
	closing atomic.Bool   // no more handlers or callers can be created; written with mu held
	running atomic.Int64  // number of running calls on this node
	idle    chan struct{} // capacity 1; signals that running has reached zero
	// pendings is a pool of *pending. It is not global, because nodes in different synctest bubbles must not share
	// timers.
	pendingPool sync.Pool

	withdrawn atomic.Pointer[[]id.ID] // functions that the shutdown has withdrawn; nil before it

	mu       sync.Mutex // guards all following fields
	handlers map[id.ID]*Handler
	serving  map[*Handler]struct{} // also has closed handlers with running calls or unsent responses
	callers  map[*Caller]struct{}  // nil once the node makes no more calls
	links    peerlink.Table[*client]
	// nextPass is closed and replaced by each pass of the loop. A pass follows each ticket check, and each link that
	// opens or closes.
	nextPass chan struct{}
	served   peerlink.Incoming // links from callers' nodes

	scoreboards map[id.ID]*scoreboard // by function
}

// Start starts the service of a node. It is called by node.Attach.
func Start(n *node.Node) (*Service, error) {
	m, err := newMetrics(n.Metrics, metric.Label(n.NetworkName, n.Network))
	if err != nil {
		return nil, fmt.Errorf("functions: %w", err)
	}
	s := &Service{
		node: n, host: n.Host, self: n.ID(), log: n.Logger, metrics: m,
		requests: n.MemoryLimit.NewPool(4), responses: n.MemoryLimit.NewPool(2),
		idle:     make(chan struct{}, 1),
		handlers: make(map[id.ID]*Handler),
		serving:  make(map[*Handler]struct{}),
		callers:  make(map[*Caller]struct{}),
		nextPass: make(chan struct{}),

		scoreboards: make(map[id.ID]*scoreboard),
	}
	s.rt.Init(n)
	s.links = peerlink.Open(&s.mu, peerlink.Config[*client]{
		Frames:   frames,
		Host:     s.host,
		Logger:   s.log,
		Protocol: wire.Protocol,
		Changed:  s.rt.Wake,
		Open:     s.openClient,
	})
	s.rt.Start(service.Handlers{wire.Protocol: s.serve, wire.TypesProtocol: s.typesProtocol().Serve}, s.reconcile)
	return s, nil
}

var frames = peerlink.Frames{
	MaxSent: wire.MaxFrame, MaxReceived: wire.MaxFrame, Coalesce: true,
	Ping: (&wire.Frame{Kind: wire.KindPing}).Append,
}

// reconcile is one pass of the loop. It maintains the links, cancels the streams to callers that are no longer allowed,
// and updates the callers' candidates. It returns the time of the next pass, or the zero time if only an event requires
// another pass.
func (s *Service) reconcile() time.Time {
	now := time.Now()
	s.mu.Lock()
	close(s.nextPass)
	s.nextPass = make(chan struct{})
	for c := range s.links.All() {
		if c.inUse(now) {
			s.links.Keep(c.Peer, now)
		}
	}
	for function := range s.scoreboards {
		s.pruneScoreboardLocked(function)
	}
	busy := s.links.Tick(now)
	busy = s.served.KeepAlive() || busy
	callers := slices.Collect(maps.Keys(s.callers))
	var next time.Time // earliest time at which an admission verdict can change
	maintain := func(a *admission.Controller) {
		if a != nil {
			next = backoff.Earlier(next, a.Tick(now))
		}
	}
	serving := slices.Collect(maps.Keys(s.serving))
	s.mu.Unlock()
	for _, h := range serving {
		h.revokeStreams()
		maintain(h.admission)
	}
	for _, c := range callers {
		for _, peer := range c.update(now) {
			s.mu.Lock()
			s.links.Retry(peer)
			s.mu.Unlock()
		}
		maintain(c.admission)
	}
	if busy {
		next = backoff.Earlier(next, now.Add(reconcileInterval))
	}
	return next
}

// link returns the link to a peer. If there is none, it opens one and waits for it.
func (s *Service) link(ctx context.Context, peer id.PeerID) (*client, error) {
	for tries := -1; ; {
		s.mu.Lock()
		if s.callers == nil {
			s.mu.Unlock()
			return nil, ErrClosed
		}
		c, ok := s.links.Get(peer)
		if ok {
			s.links.Keep(peer, time.Now()) // the link may have been idle
			s.mu.Unlock()
			return c, nil
		}
		failure, _ := s.links.Failure(peer)
		if tries >= 0 && failure.Failures > tries {
			s.mu.Unlock()
			return nil, failure.Err
		}
		tries = failure.Failures
		due := s.links.Need(peer, time.Now())
		linked := s.nextPass
		s.mu.Unlock()
		if !due.IsZero() {
			return nil, failure.Err // the link is in backoff after a failed attempt
		}
		select {
		case <-linked:
		case <-s.rt.Context().Done():
			return nil, ErrClosed
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// peer returns a peer's entry in the catalog.
func (s *Service) peer(p id.PeerID) (discovery.PeerInfo, bool) { return s.node.Disc.Catalog().Get(p) }

// peerName returns a peer's name for errors and logs.
func (s *Service) peerName(p id.PeerID) string { return s.node.Names.Describe(p) }

// formatRefusals returns one line per refusal, sorted.
func (s *Service) formatRefusals(refusals map[id.PeerID]error) (out []string) {
	for peer, cause := range refusals {
		out = append(out, s.peerName(peer)+": "+cause.Error())
	}
	slices.Sort(out)
	return out
}

// Describe adds the functions that this node serves or calls to its status.
func (s *Service) Describe(n *status.Node) {
	s.mu.Lock()
	out := s.describeScoreboardsLocked()
	for _, h := range s.handlers {
		st := h.Stats()
		f := status.Function{ID: h.cfg.Function, Name: h.cfg.Name, Node: s.self, Serves: true, Online: true,
			Calls: st.Served + st.Failed, Failed: st.Failed, Refused: st.Refused, Running: st.Running, Waiting: st.Waiting}
		s.setRefusals(&f, h.Refusals())
		setPercentiles(&f, &h.recent)
		out = append(out, f)
	}
	shown := make(map[*Caller]bool) // streaming callers, which are shown with their parent
	for c := range s.callers {
		shown[c.cfg.Streams] = true
	}
	for c := range s.callers {
		if shown[c] {
			continue
		}
		f := status.Function{ID: c.cfg.Function, Name: c.cfg.Name, Node: s.self}
		unused := c.Failing()
		maps.Copy(unused, c.Refusals())
		s.setRefusals(&f, unused)
		var took []*latencyWindow
		for _, c := range []*Caller{c, c.cfg.Streams} {
			if c != nil {
				took = append(took, &c.recent)
				if cause := c.waitReason(); f.Reason == "" {
					f.Reason, f.Code = cause.Text, cause.Code
				}
				f.Calls += uint64(c.metrics.responded.Get())
				f.Failed += uint64(c.metrics.failed.Get() + c.metrics.unknown.Get())
			}
		}
		f.Online = f.Reason == ""
		setPercentiles(&f, took...)
		out = append(out, f)
	}
	s.mu.Unlock()
	slices.SortFunc(out, func(a, b status.Function) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Calls, b.Calls))
	})
	n.Functions = append(n.Functions, out...)
}

// setRefusals adds the rejected or rejecting peers to the status of a function, sorted by their messages.
func (s *Service) setRefusals(f *status.Function, byPeer map[id.PeerID]error) {
	var lines reason.List
	for peer, err := range byPeer {
		lines.Add(refusalCode(err), s.peerName(peer)+": "+err.Error())
	}
	slices.SortFunc(lines, func(a, b reason.Reason) int { return cmp.Compare(a.Text, b.Text) })
	codes := make([]string, len(lines))
	for i, line := range lines {
		codes[i] = string(line.Code)
	}
	f.Refusals, f.RefusalCodes = strings.Join(lines.Texts(), "\n"), strings.Join(codes, " ")
}

// refusalCode returns the status code for an error with which a caller or a handler was rejected.
func refusalCode(err error) status.Code {
	if r, ok := errors.AsType[*Refusal](err); ok {
		return reason.FromLink(r.Code)
	}
	return reason.CodeOf(err, status.CodeRejected)
}
