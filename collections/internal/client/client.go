// Package client implements the backend of a handle without a replica. A [Client] sends each command and each read to a member as an
// exchange, repeats it at another member after a failure, and deduplicates the repeated writes.
//
// Most of its tests are in package collections and in e2e/scenarios/overloadtest.
package client

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/internal/policy/overload"
)

// Client is the backend of a handle without a replica. It sends each command and each read as an exchange to a member,
// which serves it on a proxy.
type Client struct {
	*engine.Collection
	clients *Service
	logger  *slog.Logger
	// passive is set by bridge.Collections.Passive.
	passive bool
	// ReleaseClaim releases a job that was claimed by a command with an unknown outcome. It is set for queues and logs.
	ReleaseClaim func(replica.JobRef)
	router       *routing.Router

	// reads and writes limit the calls in progress, except for calls that wait.
	reads, writes *overload.Gate
	rejected      overload.Rejections

	slots   slotPool
	losses  engine.LossDetector
	batcher writeBatcher

	// knownSchema is the schema of the latest response that had one. It is never nil.
	knownSchema atomic.Pointer[replica.Schema]
	// prepared is set once the schema is declared and compatible with the handle's types.
	prepared atomic.Bool
	// lastVersion is the version of the latest response that had one.
	lastVersion atomic.Uint64
}

// Open returns a client and starts its search for a member.
func Open(net *mosaik.Network, k engine.Kind, o *engine.Config, pair, priorityPair coding.Pair) (*Client, error) {
	c, err := engine.New(net, k, o, pair, priorityPair, new(engine.Local))
	if err != nil {
		return nil, err
	}
	n, own := node.Of(net), c.Local
	clients, err := ServiceOf(n)
	if err != nil {
		return nil, c.Local.OpenError(err)
	}
	cl := &Client{
		Collection: c, clients: clients, passive: o.Passive, logger: c.Local.NewLogger(),
	}
	c.SetBackend(cl)
	c.Hooks = &clients.ShutdownHooks
	cl.initGates(n)
	cl.losses.Enabled = !o.Gateway
	cl.knownSchema.Store(new(replica.Schema))
	c.Lifetime.Start(clients.ctx)
	cl.router = routing.New(routing.Config{
		Lifetime: c.Lifetime.Context, Node: n, Dialer: clients.dialer, Access: &own.Access, GroupName: k.Name + " " + c.Name,
		LocalReplica: cl.localHost,
	})
	releaseValidators := n.UseValidators(own.Access.Validators)
	stopped := make(chan struct{})
	if !clients.routers.TryGo(func() {
		defer close(stopped)
		defer releaseValidators()
		defer clients.subscribe(cl)()
		cl.router.Run()
	}) {
		c.Lifetime.Cancel()
		releaseValidators()
		return nil, c.Local.OpenError(groups.ErrClosed)
	}
	c.Lifetime.Go(func() { <-stopped })
	return cl, nil
}

// localHost returns the HostedReplica of this node, or nil if the node has none that the client may use.
func (cl *Client) localHost() routing.Replica {
	if find := cl.clients.FindReplica.Load(); find != nil {
		return (*find)(&cl.Local.Access)
	}
	return nil
}

// HostedReplica is a replica on the client's node. It serves exchanges in place, without encoding them.
type HostedReplica interface {
	routing.Replica
	// Perform serves an exchange for a client whose types have a digest. flush is called for each chunk of a stream.
	Perform(ctx context.Context, digest uint64, x exchange.Exchange, flush func() error) error
	// Now returns the group's time in Unix nanoseconds.
	Now() int64
	// Delay returns the delay between the replica and its quorum.
	Delay() grouphealth.Delay
	// QuorumSilence returns the result of bridge.Groups.QuorumSilence.
	QuorumSilence() (_ time.Duration, known bool)
}

// learnSchema records a schema that a member has sent, and adopts its types if the handle does that.
func (cl *Client) learnSchema(s *replica.Schema) {
	cl.knownSchema.Store(new(*s))
	cl.Types.AdoptSchema(s)
	cl.Coder.AdoptPriorityType(s)
}

// Prepare must be called before a read encodes or decodes anything. It fails if the handle's types are incompatible with
// the collection.
func (cl *Client) Prepare(ctx context.Context) error {
	if cl.prepared.Load() {
		return nil
	}
	x, err := cl.Describe(ctx, false)
	if err != nil {
		return err
	}
	if err := cl.Types.CheckSchema(&x.Schema); err != nil {
		return fault.NotApplied(err)
	}
	cl.prepared.Store(x.Schema.Declared())
	return nil
}

// PrepareUndeclared implements engine.Backend. It fetches the schema, and records if that has the handle's types, so
// that the write does not fetch it again. A JSON handle may still adopt other types.
func (cl *Client) PrepareUndeclared(ctx context.Context) error {
	if err := cl.Strong(ctx); err != nil {
		return err
	}
	if s := cl.knownSchema.Load(); !cl.Types.JSON && s.Knows(cl.Types.Digest()) && cl.Types.CheckSchema(s) == nil {
		cl.Declared.Store(true)
	}
	return nil
}

// The following methods implement engine.Backend.

func (cl *Client) Close() error {
	cl.Lifetime.RunClosers()
	cl.StopTasks()
	return nil
}

func (cl *Client) Declare(ctx context.Context) error { return cl.SendDeclare(ctx, cl.Strong) }

func (cl *Client) ExecuteMany(ctx context.Context, cmds ...replica.Command) ([]*exchange.Reply, error) {
	x := &exchange.Write{Commands: cmds}
	if err := cl.Submit(ctx, x); err != nil {
		return nil, err
	}
	results := make([]*exchange.Reply, len(cmds))
	for i := range results {
		results[i] = &x.Results[i].Reply
	}
	return results, nil
}

func (*Client) Abort(error) {}

func (cl *Client) AwaitTurn(ctx context.Context, cmd *replica.Command) error {
	if err := cl.Perform(ctx, &exchange.AwaitTurn{Command: *cmd}, exchange.CallPoll); !fault.IsTransient(err) || ctx.Err() != nil {
		return err
	}
	return nil // the command reports the outage
}

func (*Client) RemainingTTL(replica.Text) int64 { return 0 }

func (*Client) ValuesHaveOneForm() bool { return false }

func (cl *Client) Delay() grouphealth.Delay {
	switch r := cl.router.View().Route; {
	case r == nil:
		return grouphealth.Delay{}
	case r.Local != nil:
		return r.Local.(HostedReplica).Delay()
	default:
		return r.Session.Delay()
	}
}

func (cl *Client) AppliedTime() int64 { return cl.Now() }

func (cl *Client) ReadRow(ctx context.Context, checks []replica.Check) (row exchange.Reply, free bool, err error) {
	x := &exchange.ReadRow{Key: string(checks[0].Key), Stale: true} // the check detects an outdated row
	err = cl.Perform(ctx, x, exchange.CallRead)
	return x.Result(), !x.Contended, err
}

func (cl *Client) Schema() replica.Schema { return *cl.knownSchema.Load() }

func (cl *Client) Version() groups.Index { return groups.Index(cl.lastVersion.Load()) }

func (cl *Client) Strong(ctx context.Context) error {
	return cl.runDescribe(ctx, new(exchange.Describe))
}

func (cl *Client) Sleep(ctx context.Context, d time.Duration) bool {
	backoff.SleepOrWake(ctx, d, cl.Lifetime.Context.Done())
	return ctx.Err() == nil && cl.Lifetime.Context.Err() == nil
}

// Service holds the state that all clients of a node share.
type Service struct {
	engine.ShutdownHooks
	dialer *remote.Dialer
	// ctx is canceled with the cause ErrClosed when the node stops.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	routers service.TaskGroup
	// FindReplica returns the replica that accepts a client, or nil. It is nil until the node opens a replica.
	FindReplica atomic.Pointer[func(*groupaccess.Access) HostedReplica]

	clientsMu sync.Mutex // guards clients
	clients   map[id.ID]map[*Client]struct{}
}

// ServiceOf returns the service of a node.
func ServiceOf(n *node.Node) (*Service, error) {
	return node.Attach(n, "collection clients", func(n *node.Node) (*Service, error) {
		s := &Service{dialer: remote.NewDialer(n), clients: make(map[id.ID]map[*Client]struct{})}
		s.ctx, s.cancel = context.WithCancelCause(context.Background())
		return s, nil
	})
}

// Dialer returns the dialer of the node, which the service closes.
func (s *Service) Dialer() *remote.Dialer { return s.dialer }

// subscribe makes notify wake a client's router, until the returned function is called.
func (s *Service) subscribe(cl *Client) (unsubscribe func()) {
	group := cl.Local.Access.Group
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	if s.clients[group] == nil {
		s.clients[group] = make(map[*Client]struct{})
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

// Notify informs the clients of a collection that the node's replica was opened or closed, or has changed its state.
func (s *Service) Notify(group id.ID) {
	s.clientsMu.Lock()
	defer s.clientsMu.Unlock()
	for cl := range s.clients[group] {
		cl.router.Wake()
	}
}

// Close implements node.Service. It first releases the locks and jobs of the clients.
func (s *Service) Close(ctx context.Context) error {
	defer s.Kill()
	return s.ShutdownHooks.Close(ctx)
}

// Kill implements node.Service.
func (s *Service) Kill() {
	s.routers.Close()
	s.cancel(groups.ErrClosed)
	s.routers.Wait()
	s.dialer.Close()
}

// ApplyOption implements eventlog.Role. A client sets only the settings that were never set.
func (*Client) ApplyOption(context.Context, replica.Option) error { return nil }

// IsSettled reports whether a write needs no commands before it, to declare the types or to fence earlier writes.
func (cl *Client) IsSettled() bool { return cl.Declared.Load() && !cl.slots.hasAbandoned.Load() }
