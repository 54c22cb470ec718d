package web

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/service"
	nodememory "github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

// server implements the handler and holds the state that its requests share. It closes with the node.
type server struct {
	net          *mosaik.Network
	options      options
	limits       limits
	routes       []*route
	id           string // random value of the Mosaik-Server header; differs after a restart
	metrics      *metrics
	rateLimiters rateLimiters
	meta         *metastore.Store // nil without the option RuntimeCollections
	ticketGate   ticketGate
	tokens       tokenCache
	requestSlots chan struct{} // has an element for each request that Drain waits for
	occupancy    occupancy
	memory       budget
	smallBodies  atomic.Int64       // bytes that count toward limits.buffers
	nodeMemory   *nodememory.Budget // nil without a memory limit

	startOnce sync.Once
	startErr  error           // set by startOnce
	baseCtx   context.Context // canceled when the node closes
	cancel    context.CancelCauseFunc
	tasks     service.TaskGroup // goroutines that Kill waits for

	acceptCtx     context.Context // child of baseCtx; canceled when the server accepts no more requests
	stopAccepting context.CancelCauseFunc
	shutdowns     shutdownContexts

	handles       handleCache
	producers     producerCache
	idempotency   idempotencyCache
	schemas       schemaCache
	hub           hub
	statusWatcher statusWatcher
	subscribers   atomic.Int64 // number of connected subscribers

	lastReadyTargets atomic.Pointer[map[collectionKey]*kind] // see readyTargets
	lastAllowance    atomic.Pointer[cachedAllowance]
}

func newServer(net *mosaik.Network) *server {
	s := &server{
		net: net, limits: defaultLimits, routes: routes(), id: rand.Text(),
		options: options{prefix: "/", crossOrigin: http.NewCrossOriginProtection(), collections: make(map[collectionKey][]collections.Option)},
	}
	s.requestSlots = make(chan struct{}, s.limits.of(classOrdinary)+s.limits.of(classFunctionCall)+s.limits.of(classLongPoll))
	s.occupancy.limits, s.occupancy.net = &s.limits, net
	s.memory.limit = memoryBudget
	s.shutdowns.byServer = make(map[*http.Server]context.Context)
	s.baseCtx, s.cancel = context.WithCancelCause(context.Background())
	s.acceptCtx, s.stopAccepting = context.WithCancelCause(s.baseCtx)
	s.handles.server, s.producers.server, s.hub.server, s.idempotency.server = s, s, s, s
	s.handles.idleTimeout, s.producers.idleTimeout, s.hub.idleTimeout = handleIdleTimeout, handleIdleTimeout, sourceIdleTimeout
	s.producers.keepIdle, s.producers.busy = (*producer).wanted, (*producer).hasQueuedItems
	s.hub.waker.ready = make(chan struct{}, 1)
	return s
}

// serverCount counts the servers started in this process, to give each a unique service name.
var serverCount atomic.Uint64

// start attaches the server to the node on first use, so that both close together. It returns an error if the node is
// closed.
func (s *server) start() error {
	s.startOnce.Do(func() {
		name := fmt.Sprintf("web %d", serverCount.Add(1))
		_, s.startErr = node.Attach(node.Of(s.net), name, func(*node.Node) (*server, error) { return s, nil })
		if s.startErr == nil {
			s.spawn(s.sweepLoop)
			s.spawn(func() { s.hub.waker.run(s.baseCtx.Done()) })
			if s.meta != nil {
				s.spawn(s.dropDeleted)
			}
			if s.options.static.file != nil {
				s.spawn(s.watchTokenFile)
			}
			if s.options.validator != nil {
				s.spawn(func() { s.tokens.run(s.baseCtx) })
			}
		}
	})
	if s.startErr == nil {
		return context.Cause(s.acceptCtx)
	}
	return s.startErr
}

// errShuttingDown ends the long polls of an http.Server that is shutting down.
var errShuttingDown = fmt.Errorf("%w: the server is shutting down", node.ErrClosed)

// lifetime returns a context that is canceled when the node closes. For a long poll or an event stream, it is also
// canceled when the server drains or the request's http.Server shuts down, which would otherwise wait for the request.
func (c *call) lifetime() context.Context {
	if !c.waits() {
		return c.baseCtx
	}
	httpServer, ok := c.http.Context().Value(http.ServerContextKey).(*http.Server)
	if !ok {
		return c.acceptCtx
	}
	return c.shutdowns.of(c.acceptCtx, httpServer)
}

// shutdownContexts has one context for each http.Server, because a shutdown function cannot be unregistered. It is safe
// for concurrent use.
type shutdownContexts struct {
	mu       sync.Mutex
	byServer map[*http.Server]context.Context
}

// of returns a child of parent that is canceled when httpServer shuts down. All calls must pass the same parent.
func (s *shutdownContexts) of(parent context.Context, httpServer *http.Server) context.Context {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byServer[httpServer] == nil {
		ctx, cancel := context.WithCancelCause(parent)
		httpServer.RegisterOnShutdown(func() { cancel(errShuttingDown) })
		s.byServer[httpServer] = ctx
	}
	return s.byServer[httpServer]
}

const sweepInterval = 10 * time.Second

// sweepLoop periodically closes idle resources. When the server closes, it closes all of them and returns.
func (s *server) sweepLoop() {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for closed := false; !closed; {
		if !chans.Wait(s.baseCtx, tick.C) {
			closed = true
		}
		s.hub.sweep(closed)
		s.idempotency.sweep()
		s.producers.sweep(false) // stop closes the rest
		s.handles.sweep(closed)
	}
}

// spawn runs f in a goroutine that Kill waits for. If the server is closed, spawn returns false and does not run f.
func (s *server) spawn(f func()) bool { return s.tasks.TryGo(f) }

// Describe implements node.Service. It reports the credential files that are unusable.
func (s *server) Describe(out *status.Node) {
	if warning := s.options.static.warning(); warning != "" {
		reason.AddNote(out, status.CodeTokenFile, warning)
	}
	if s.options.validator != nil {
		for _, warning := range s.validatorWarnings() {
			reason.AddNote(out, status.CodeTokenFile, warning)
		}
	}
}

// Limits of Close, which apply if the program's code blocks.
const (
	producerCloseTimeout = 32 * time.Second        // slightly above the limit of a producer's Close
	taskCloseGrace       = 2500 * time.Millisecond // for the other goroutines, after the deadline
)

// SelfTimed implements node.SelfTimed, because Close may be sending items that the server has acknowledged to their publishers.
func (*server) SelfTimed() {}

// Close implements node.Service. Pending requests fail and subscribers are disconnected.
func (s *server) Close(ctx context.Context) error {
	flushed := make(chan struct{})
	stopped := node.Of(s.net).StartCloseStep("the HTTP API", func() error {
		s.stop()
		close(flushed)
		s.tasks.Wait()
		return nil
	})
	chans.WaitFor(producerCloseTimeout, flushed)
	chans.WaitGrace(ctx, taskCloseGrace, stopped)
	return nil
}

// Kill implements node.Service.
func (s *server) Kill() {
	s.stop()
	s.tasks.Wait()
}

// stop cancels all requests and tasks, and closes the producers, which wait for slow consumers.
func (s *server) stop() {
	s.tasks.Close()
	s.cancel(node.ErrClosed)
	s.producers.sweep(true)
}
