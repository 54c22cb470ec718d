package collections

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/service"
	"github.com/mosaik-go/mosaik/status"
)

// client is the backend of a handle without a replica. It sends each command and each read as an exchange to a member,
// which serves it on a [proxy].
type client struct {
	*collection
	clients *clientService
	logger  *slog.Logger
	// passive is set by clientopt.Passive.
	passive bool
	// claimer is set for queues and logs.
	claimer *claimer
	router  *routing.Router

	// inFlight holds a value for each call in progress at another node, except for calls that wait.
	inFlight chan struct{}
	slots    slotPool
	losses   lossDetector
	batcher  writeBatcher

	// knownSchema is the schema of the latest response that had one. It is never nil.
	knownSchema atomic.Pointer[replica.Schema]
	// deduplicates reports whether the current member deduplicates writes.
	deduplicates atomic.Bool
	// prepared is set once the schema is declared and compatible with the handle's types.
	prepared atomic.Bool
	// lastVersion is the version of the latest response that had one.
	lastVersion atomic.Uint64
	// readyAfterLease is the number of ready jobs that the member has reported to the latest TakeLease.
	readyAfterLease atomic.Int32
}

// maxClientCalls limits the calls that one client has in flight. Further calls wait.
const maxClientCalls = 1024

// openClient returns a client and starts its search for a member. It takes the same arguments as newCollection.
func openClient(net *mosaik.Network, k kind, o *options, pair, priorityPair typePair) (*client, error) {
	c, err := newCollection(net, k, o, pair, priorityPair)
	if err != nil {
		return nil, err
	}
	n, own := node.Of(net), c.instance
	clients, err := clientServiceOf(n)
	if err != nil {
		return nil, c.openError(err)
	}
	input.WarnIfNormalized(n.Logger, k.name, o.rawName, o.name)
	cl := &client{
		collection: c, clients: clients, passive: o.passive, logger: c.newLogger(),
		inFlight: make(chan struct{}, maxClientCalls),
	}
	c.backend, c.hooks, c.renewals = cl, &clients.shutdownHooks, &clients.renewals
	o.warnIgnored(cl.logger, k, roleClient)
	cl.slots.init()
	cl.losses.enabled = !o.gateway
	cl.knownSchema.Store(new(replica.Schema))
	c.startLifetime(clients.ctx)
	cl.router = routing.New(routing.Config{
		Lifetime: c.lifetime, Node: n, Dialer: clients.dialer, Access: &own.access, GroupName: k.name + " " + c.name,
		LocalReplica: cl.localHost, Deduplicates: &cl.deduplicates,
	})
	releaseValidators := n.UseValidators(own.access.Validators)
	stopped := make(chan struct{})
	if !clients.routers.TryGo(func() {
		defer close(stopped)
		defer releaseValidators()
		defer clients.subscribe(cl)()
		cl.router.Run()
	}) {
		c.cancel()
		releaseValidators()
		return nil, c.openError(ErrClosed)
	}
	c.tasks.Go(func() { <-stopped })
	if k == kindLog {
		own.setFormat(replica.FormatDeduplicated)
		cl.deduplicates.Store(true)
	}
	return cl, nil
}

// localHost returns the *clientHost of this node's replica, or nil if the node has none that the client may use.
func (cl *client) localHost() routing.Replica {
	access := &cl.instance.access
	if s := cl.clients.replicas.Load(); s != nil {
		if h := s.hostOf(access.Group); h != nil && h.owner.instance.access.Accepts(access) {
			return h
		}
	}
	return nil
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

// prepareWrite implements backend.
func (cl *client) prepareWrite(ctx context.Context) error {
	if cl.declared.Load() {
		return nil
	}
	return cl.strong(ctx) // also fetches the schema
}

// The following methods implement backend.

func (cl *client) close() error {
	cl.runClosers()
	cl.stopTasks()
	return nil
}

func (cl *client) declare(ctx context.Context) error { return cl.sendDeclare(ctx, cl.strong) }

func (*client) writeID(ctx context.Context) (*writeID, error) { return writeIDOf(ctx) }

func (cl *client) apply(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	return cl.applyInGroup(ctx, cmd, cl.execute)
}

func (cl *client) applyMany(ctx context.Context, cmds ...replica.Command) ([]*result, error) {
	x := &writeExchange{commands: cmds}
	if err := cl.submit(ctx, x); err != nil {
		return nil, err
	}
	results := make([]*result, len(cmds))
	for i := range results {
		results[i] = &x.results[i].result
	}
	return results, nil
}

func (*client) abort(error) {}

func (cl *client) awaitTurn(ctx context.Context, cmd *replica.Command) error {
	if err := cl.perform(ctx, &turnExchange{*cmd}, callPoll); !isTransient(err) || ctx.Err() != nil {
		return err
	}
	return nil // the command reports the outage
}

func (*client) supports(replica.Command) bool { return true } // the member checks that

func (*client) inspect(func(*stateMachine)) {}

func (cl *client) readRow(ctx context.Context, checks []replica.Check) (row result, free bool, err error) {
	x := &rowExchange{key: string(checks[0].Key), stale: true} // the check detects an outdated row
	err = cl.perform(ctx, x, callRead)
	return x.result(), !x.contended, err
}

func (cl *client) schema() replica.Schema { return *cl.knownSchema.Load() }

func (cl *client) version() Version { return Version(cl.lastVersion.Load()) }

func (cl *client) strong(ctx context.Context) error {
	return cl.runDescribe(ctx, new(describeExchange))
}

func (cl *client) sleep(ctx context.Context, d time.Duration) bool {
	backoff.SleepOrWake(ctx, d, cl.lifetime.Done())
	return ctx.Err() == nil && cl.lifetime.Err() == nil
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
	// renewals also serves the node's replicas.
	renewals cursorRenewals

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
		cl.router.Wake()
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
