package member

import (
	"context"
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Handle is the untyped interface of a member and of a transaction. It adds the methods that need a local replica.
type Handle interface {
	engine.Handle
	Length() int
	Version() groups.Index
	Resume() groups.Index
	Strong(context.Context) error
	// Changed returns the version of the latest write that has changed something.
	Changed() groups.Index
	CheckSchema() error
	Status() exchange.Status
	Admin() GroupAdmin
	Base() *engine.Collection

	// Get finds the key of an entry buffer, and stores its value in that buffer. It returns false if the key is missing.
	Get(*coding.Lookup) bool

	// Scan calls yield with the rows of a table in a range, in the order of their keys, until yield returns false.
	Scan(keys coding.KeyRange, yield func(*engine.Row) bool)

	// Cell returns the row of a cell or a once, or nil if it has no value.
	Cell(context.Context) (*engine.Row, error)

	// Transact runs do on a copy of the collection, and retries until its writes commit without a conflict.
	Transact(ctx context.Context, do TxnFunc) (groups.Index, error)

	// The following methods read lists. The index replica.Last selects the last element.
	At(i uint64) *engine.Row // returns nil if i is out of range
	List(yield func(int, *engine.Row) bool)
	Position(value any) (int, bool)

	// The following methods are for queues.
	Entry(key any) *engine.Row     // returns nil if the key is missing
	Peek(highest bool) *engine.Row // returns nil if the queue is empty
	Queue(descending bool, yield func(*engine.Row) bool)
	Jobs(onlyFailed bool, yield func(*engine.Row, *replica.JobRow) bool)
	Policy() replica.Policy
}

// TxnFunc is the body of a transaction. It receives the transaction's handle and its jobs.
type TxnFunc func(context.Context, Handle, jobqueue.Queue) error

// GroupAdmin holds the methods of a groups.Group that the handles pass on.
type GroupAdmin interface {
	When() *groups.When
	Backup(context.Context, io.Writer) (groups.Index, error)
	RecoveryPlan(context.Context) (groups.Plan, error)
	Recover(context.Context, groups.Plan) error
	Merge(ctx context.Context, history string, opts ...groups.MergeOption) error
	RemoveMember(context.Context, mosaik.PeerID) error
}

// Opened is the result of Open. It adds what is needed to build jobs, locks and logs on the member.
type Opened interface {
	Handle
	// NewClaimer returns the claimer for a writer of a queue or for a log.
	NewClaimer(*engine.Config) *jobqueue.Claimer
	// Prepare and ApplyOption implement eventlog.Role.
	Prepare(context.Context) error
	ApplyOption(context.Context, replica.Option) error
}

// Txn adds what only a *txn can do.
type Txn interface {
	// Put adds a write to the transaction without making the transaction depend on the row.
	Put(engine.Request)
}

// GroupTime implements collectionadmin.Replica.
func (c *member) GroupTime() time.Time { return c.group.Time() }

// AdvanceTime implements collectionadmin.Replica.
func (c *member) AdvanceTime(ctx context.Context) error { return c.group.AdvanceTime(ctx) }

// ServeClients implements collectionadmin.Replica.
func (c *member) ServeClients(serve bool) {
	if serve {
		c.startServing()
	} else {
		c.stopServing()
	}
}

// Leave implements collectionadmin.Replica.
func (c *member) Leave(ctx context.Context) error { return c.group.Leave(ctx) }

// Configure implements collectionadmin.Replica.
func (c *member) Configure(ctx context.Context, s collectionadmin.Settings) error {
	ops := []replica.Op{replica.ConfigureOp(s.Reset)}
	if s.Quota != nil {
		ops = append(ops, replica.SetQuotaOp(*s.Quota))
	}
	if s.Bound != nil {
		ops = append(ops, replica.SetCapacityOp(uint64(*s.Bound)))
	}
	if s.KeepBytes != nil {
		ops = append(ops, replica.SetRetentionOp(*s.KeepBytes, -1, true))
	} else if s.Reset && c.Kind == engine.KindLog { // the offsets continue, so the next append would not find a new log
		ops = append(ops, replica.UnsetKeepBytesOp())
	}
	if s.KeepFor != nil {
		ops = append(ops, replica.SetRetentionOp(-1, *s.KeepFor, true))
	}
	if s.Policy != nil {
		resolved, err := jobqueue.ResolvePolicy(*s.Policy)
		if err != nil {
			return fault.NotApplied(err)
		}
		ops = append(ops, replica.SetPolicyOp(resolved))
	} else if bounded := s.Bound != nil && *s.Bound > 0; c.Kind == engine.KindQueue && (s.Reset || bounded) {
		policy, err := c.configuredPolicy(ctx, s.Reset)
		if err != nil {
			return err
		}
		ops = append(ops, policy...)
	}
	cmd := replica.Command{Do: ops, V3: true, Managed: c.Kind.Prioritized}
	cmd.Identity = &replica.Identity{Mode: replica.BySource, ID: replica.ConfigurationSource, Sequence: s.Revision}
	if s.Deleted {
		cmd.Identity.Digest = replica.DeletionDigest
	}
	res, err := c.propose(ctx, &proposal{kind: memberWrite, command: cmd})
	if err != nil {
		return err
	}
	return fault.DeduplicationError(&res.Value.Result)
}

// Base implements Handle.
func (c *replicaView) Base() *engine.Collection { return c.Collection }

func (c *replicaView) Admin() GroupAdmin { return c.group }

func (c *replicaView) Changed() (v groups.Index) {
	c.state.inspect(func(m *stateMachine) { v = groups.Index(m.data.Changed()) })
	return v
}
