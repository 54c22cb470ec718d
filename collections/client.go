package collections

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/clientopt"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/service"
	"github.com/mosaik-go/mosaik/status"
)

// A client builds the same commands as a replica handle, with the same code. It differs only in the few functions of
// collection that need the group or the replica. There it sends an exchange to a member, which runs that function on a
// proxy handle; see clientHost.

// client is the untyped handle behind the clients of all kinds. Its collection has no group.
type client struct {
	*collection
	clients *clientService
	logger  *slog.Logger
	// passive is set by clientopt.Passive.
	passive bool
	// releaseValidators removes the warnings about the ticket validators from the node's status.
	releaseValidators func()

	// view is the router's latest choice of a member. It is never nil.
	view atomic.Pointer[routeView]
	// wake asks the router to choose again. It has capacity 1.
	wake chan struct{}
	// inFlight holds a value for each call in progress at another node, except for calls that wait.
	inFlight chan struct{}
	slots    slotPool
	batcher  writeBatcher

	// knownSchema is the schema of the latest response that had one. It is never nil.
	knownSchema atomic.Pointer[replica.Schema]
	// prepared is set once the schema is declared and compatible with the handle's types.
	prepared atomic.Bool
	// lastVersion is the version of the latest response that had one.
	lastVersion atomic.Uint64
}

// maxClientCalls limits the calls that one client has in flight. Further calls wait.
const maxClientCalls = 1024

func init() {
	clientopt.Passive = func() any {
		return Option(func(o *options) error {
			o.passive, o.shared = true, true
			return nil
		})
	}
}

// openClient returns a client and starts its search for a member. It takes the same arguments as openCollection.
func openClient(net *mosaik.Network, k kind, name string, pair, priorityPair typePair, opts []Option) (*client, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return nil, err
	}
	t, priorities, err := handleTypes(pair, priorityPair)
	if err != nil {
		return nil, err
	}
	own, err := newInstance(net, k, &o)
	if err != nil {
		return nil, err
	}
	n := node.Of(net)
	clients, err := clientServiceOf(n)
	if err != nil {
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, o.name, err)
	}
	input.WarnIfNormalized(n.Logger, k.name, name, o.name)
	c := &collection{
		name: o.name, kind: k, capacity: o.capacity, types: t, priorityTypes: priorities,
		instance: own, hooks: &clients.shutdownHooks, maxAttempts: o.maxAttempts, tracer: n.Tracer,
	}
	cl := &client{
		collection: c, clients: clients, passive: o.passive, logger: n.Logger.With("collection", o.name, "kind", k.name),
		wake: make(chan struct{}, 1), inFlight: make(chan struct{}, maxClientCalls), releaseValidators: n.UseValidators(own.access.Validators),
	}
	c.client, c.turns.handle = cl, rand.Uint64()
	o.warnIgnored(cl.logger, k, roleClient)
	cl.slots.init()
	cl.view.Store(&routeView{changed: make(chan struct{})})
	cl.knownSchema.Store(new(replica.Schema))
	lifetime, cancel := context.WithCancelCause(clients.ctx)
	c.lifetime, c.cancel = lifetime, func() { cancel(ErrClosed) }
	stopped := make(chan struct{})
	if !clients.routers.TryGo(func() {
		defer close(stopped)
		cl.runRouter()
	}) {
		c.cancel()
		cl.releaseValidators()
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, o.name, ErrClosed)
	}
	c.tasks.Go(func() { <-stopped })
	if k == kindLog {
		own.initLog()
	}
	if k.prioritized || k == kindLog {
		c.claimer = newClaimer(net, c)
	}
	return cl, nil
}

// learnSchema records a schema that a member has sent, and adopts its types if the handle does that.
func (cl *client) learnSchema(s *replica.Schema) {
	cl.knownSchema.Store(new(*s))
	cl.types.adoptSchema(s)
	cl.adoptPriorityType(s)
}

// prepare must be called before a read encodes or decodes anything. It fails if the handle's types are incompatible with
// the collection.
func (cl *client) prepare(ctx context.Context) error {
	if cl.prepared.Load() {
		return nil
	}
	x, err := cl.describe(ctx, false)
	if err != nil {
		return err
	}
	if err := cl.types.checkSchema(&x.schema); err != nil {
		return notApplied(err)
	}
	cl.prepared.Store(x.schema.Declared())
	return nil
}

// prepareWrite must be called before a write encodes anything.
func (cl *client) prepareWrite(ctx context.Context) error {
	if cl.declared.Load() {
		return nil
	}
	return cl.strong(ctx) // also fetches the schema
}

// clientService holds the state that all clients of a node share.
type clientService struct {
	shutdownHooks
	dialer *remote.Dialer
	// ctx is canceled with the cause ErrClosed when the node stops.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	routers service.TaskGroup
	// replicas is nil until the node opens a replica.
	replicas atomic.Pointer[nodeService]

	clientsMu sync.Mutex // guards clients
	clients   map[id.ID]map[*client]struct{}
}

func clientServiceOf(n *node.Node) (*clientService, error) {
	return node.Attach(n, "collection clients", func(n *node.Node) (*clientService, error) {
		s := &clientService{dialer: remote.NewDialer(n), clients: make(map[id.ID]map[*client]struct{})}
		s.ctx, s.cancel = context.WithCancelCause(context.Background())
		return s, nil
	})
}

// subscribe makes notify wake a client's router, until the returned function is called.
func (s *clientService) subscribe(cl *client) (unsubscribe func()) {
	group := cl.instance.access.Group
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	if s.clients[group] == nil {
		s.clients[group] = make(map[*client]struct{})
	}
	s.clients[group][cl] = struct{}{}
	return func() {
		s.clientsMu.Lock()
		defer s.clientsMu.Unlock()
		delete(s.clients[group], cl)
		if len(s.clients[group]) == 0 {
			delete(s.clients, group)
		}
	}
}

// notify informs the clients of a collection that the node's replica was opened or closed, or has changed its state.
func (s *clientService) notify(group id.ID) {
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	for cl := range s.clients[group] {
		cl.wakeRouter()
	}
}

// Close implements node.Service. It first releases the locks and jobs of the clients.
func (s *clientService) Close(ctx context.Context) error {
	defer s.Kill()
	return s.shutdownHooks.Close(ctx)
}

// Kill implements node.Service.
func (s *clientService) Kill() {
	s.routers.Close()
	s.cancel(ErrClosed)
	s.routers.Wait()
	s.dialer.Close()
}

// Describe implements node.Service.
func (*clientService) Describe(*status.Node) {}
