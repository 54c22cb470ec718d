package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/service"
	"github.com/mosaik-go/mosaik/internal/tracing"
)

// Version is a position in the history of a collection. Every write increases it, including writes that change nothing.
type Version = groups.Index

// Outcome is the result of a write. Each write method documents the meaning of Value and OK. Reads reflect the write
// from Version on; see [When.Reaches].
type Outcome[T any] struct {
	Value   T
	OK      bool
	Version Version

	// Evicted reports that a full [Bounded] queue did not keep an entry that the write pushed.
	Evicted bool

	// Duplicate reports that the write was not applied, because an earlier attempt with the same identity was; see
	// [WithIdempotencyKey], [WithSequence] and [LogJob.ExactlyOnce]. That attempt may be one that a client has made for this call.
	Duplicate bool
}

// outcome returns the outcome of a command without its value.
func (r *result) outcome(version Version) Outcome[empty] {
	return Outcome[empty]{OK: r.OK, Version: version, Duplicate: r.Replayed}
}

// collection is the untyped handle behind collections of all kinds. The exported handles wrap it and add Go types; see
// core. Fields without a note on synchronization are constant after openCollection.
type collection struct {
	name   string
	kind   kind
	reader bool
	// capacity is the limit requested with Bounded. Zero means that the option was not given.
	capacity uint64
	types    *types
	// priorityTypes encodes the priorities of a queue in the same way as keys. It is nil for other kinds.
	priorityTypes *types
	instance      *instance
	// service and group are nil for a client.
	service *nodeService
	group   *groups.Group[replica.Command, query, *result]
	// hooks run when the network is closed.
	hooks *shutdownHooks
	// client is nil unless the handle is a client.
	client *client
	// owner and offers are nil unless the handle is a proxy; see clientHost.proxy. owner is the handle that it borrows.
	owner  *collection
	offers *jobOffers
	// txn is the transaction that this handle belongs to. It is nil for ordinary handles.
	txn    *txn
	tracer *tracing.Tracer

	// declared is set once the schema is known to contain the types of this handle.
	declared atomic.Bool
	// lifetime is canceled by close, with the cause ErrClosed.
	lifetime context.Context
	cancel   context.CancelFunc
	// tasks tracks the background goroutines of the handle.
	tasks   service.TaskGroup
	turns   turns
	updates updateBatcher

	// claimer claims jobs. It is nil unless the handle is a queue writer or a log.
	claimer *claimer
	// maxAttempts is the value of MaxAttempts. Zero means no limit.
	maxAttempts uint64

	// pendingQuota is the value of the Quota option until it is stored in the collection, and nil afterwards.
	pendingQuota atomic.Pointer[int64]

	// lengthConfirmed is set once a strong read has confirmed the length of a list; see preserveOverfull.
	lengthConfirmed atomic.Bool
}

// openCollection joins the group of a collection and starts the handle's background work. It does not wait for other
// nodes. The key type of priorityPair is the priority type of a queue; priorityPair is nil for other kinds.
func openCollection(net *mosaik.Network, k kind, name string, reader bool, pair, priorityPair typePair, opts []Option) (*collection, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return nil, err
	}
	rawName := name
	name = o.name
	t, priorities, err := handleTypes(pair, priorityPair)
	if err != nil {
		return nil, err
	}
	group := []groups.Option{groups.WithName(k.name + " " + name), groups.WithCodec(replica.Codec())}
	votes := !reader && (t.current.Load() != nil || o.votes)
	if !votes {
		group = append(group, groups.WithPreference(groups.Observer))
	}
	own, err := newInstance(net, k, &o)
	if err != nil {
		return nil, err
	}
	own.observer.Store(!votes)
	logger := node.Of(net).Logger.With("collection", name, "kind", k.name)
	own.memory.log = logger
	var g *groups.Group[replica.Command, query, *result]
	if k == kindLog {
		g, err = joinLog(net, o.key, own, append(group, o.groups...))
	} else {
		g, err = groups.Join(net, o.key, func() *stateMachine { return newStateMachine(k, own) }, append(group, o.groups...)...)
	}
	if err != nil {
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, name, err)
	}
	input.WarnIfNormalized(node.Of(net).Logger, k.name, rawName, name)
	o.warnIgnored(logger, k, replicaRole(reader))
	c := &collection{
		name: name, kind: k, reader: reader, capacity: o.capacity, types: t, priorityTypes: priorities,
		instance: own, group: g, maxAttempts: o.maxAttempts, tracer: node.Of(net).Tracer,
	}
	c.inspect(func(m *stateMachine) {
		c.instance = m.instance // all handles share the instance of the first handle
		t.adoptSchema(m.data.Schema())
		if c.types, err = c.instance.addHandle(c, t); err == nil {
			c.types.adoptSchema(m.data.Schema())
		}
	})
	if err == nil {
		c.service, err = serviceOf(net)
	}
	if err != nil {
		_ = g.Close()
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, name, err)
	}
	c.service.register(c.instance, g.ID())
	c.hooks = &c.service.shutdownHooks
	if p := groups.PreferenceOf(o.groups...); votes && p != groups.Observer && c.instance.observer.CompareAndSwap(true, false) {
		_ = g.SetPreference(p) // fails only if the group has stopped, which later calls report
	}
	c.turns.handle = rand.Uint64()
	lifetime, cancel := context.WithCancelCause(context.Background())
	c.lifetime, c.cancel = lifetime, func() { cancel(ErrClosed) }
	if k.prioritized && !reader || k == kindLog {
		c.claimer = newClaimer(net, c)
	}
	if o.quota != nil && !reader && !k.isLock() && k != kindLog {
		c.pendingQuota.Store(o.quota)
		c.tasks.Go(func() { c.storeQuota(*o.quota, logger) })
	}
	c.tasks.Go(func() {
		err := c.when().Online(c.lifetime)
		if err == nil && len(o.key.Former()) > 0 {
			warnLegacyName(net, g.ID(), k.name+" "+name, logger)
		}
		if errors.Is(err, ErrTypeMismatch) {
			logger.Warn("this program cannot use the collection", "err", err)
			_ = c.sendDeclare(c.lifetime) // makes the other nodes log the mismatch
		} else if !reader && (t.current.Load() != nil || o.votes) {
			c.startMaintenance(logger)
		}
	})
	c.startServing()
	return c, nil
}

// handleTypes returns the types for the arguments of openCollection. priorities is nil if priorityPair is.
func handleTypes(pair, priorityPair typePair) (t, priorities *types, err error) {
	priorityType := ""
	if priorityPair != nil {
		if priorities, err = typesOf(priorityPair, ""); err != nil {
			return nil, nil, err
		}
		if own := priorities.current.Load(); own != nil {
			priorityType = own.row.Key
		}
	}
	t, err = typesOf(pair, priorityType)
	return t, priorities, err
}

// inspect calls f with the local state machine. f must not modify it. If the handle is closed or is a client, f is
// not called. In a transaction, f receives the transaction's copy, and the transaction then depends on the whole
// collection.
func (c *collection) inspect(f func(*stateMachine)) {
	if t := c.txn; t != nil {
		t.readsAll = true
		f(t.copy)
		return
	}
	if c.client == nil {
		_ = c.runQuery(context.Background(), queryFunc(f), groups.Weak)
	}
}

// schema returns the schema of the local replica, or the latest schema that a client has received.
func (c *collection) schema() (s replica.Schema) {
	if c.client != nil {
		return *c.client.knownSchema.Load()
	}
	c.inspect(func(m *stateMachine) { s = *m.data.Schema() })
	return s
}

// runQuery runs a query on the local state machine.
func (c *collection) runQuery(ctx context.Context, q query, consistency groups.Consistency) error {
	_, err := c.group.Query(ctx, q, consistency)
	return err
}

// now returns the group's time in Unix nanoseconds.
func (c *collection) now() int64 {
	if c.client != nil {
		return c.client.now()
	}
	return c.group.Time().UnixNano()
}

func (c *collection) length() (n int) {
	if c.kind == kindLog {
		return c.logLength()
	}
	c.inspect(func(m *stateMachine) {
		n = m.data.Len()
		if c.kind.rows != replica.KindQueue && m.data.NextDue() != 0 {
			n -= m.data.Table().Overdue(c.now())
		}
	})
	return n
}

func (c *collection) version() Version {
	if c.client != nil {
		return Version(c.client.lastVersion.Load())
	}
	return c.group.Committed()
}

func (c *collection) strong(ctx context.Context) error {
	if c.client != nil {
		return c.client.runDescribe(ctx, new(describeExchange))
	}
	return c.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Strong)
}

func (c *collection) close() error {
	if c.txn != nil {
		return nil
	}
	if c.claimer != nil {
		c.claimer.close()
	}
	if c.client == nil {
		c.stopServing()
	}
	first := c.tasks.Close()
	c.cancel()
	c.tasks.Wait()
	if c.client != nil {
		return nil
	}
	if first {
		c.instance.parked.remove(c)
		unused, last := c.instance.removeHandle(c, c.types)
		if unused && !last {
			c.inspect(func(m *stateMachine) {
				m.dropIndex(func(x *index) bool { return x.types == c.types })
			})
		}
		if last {
			c.service.unregister(c.instance, c.group.ID())
		}
	}
	return c.group.Close()
}

// background runs f in a goroutine that Close waits for. It returns false if the handle is closed.
func (c *collection) background(f func()) bool { return cmp.Or(c.owner, c).tasks.TryGo(f) }

// apply executes a command in the group, or on the transaction's copy if the handle belongs to a transaction. The
// result is never nil.
func (c *collection) apply(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	if c.txn != nil {
		w, err := c.txn.apply(&cmd, c.now())
		if w.Problem == replica.Undecodable {
			err = c.reject(errUndecodable)
		}
		return &w, 0, err
	}
	w, version, err := c.execute(ctx, cmd)
	if w.Replayed {
		noteDuplicate(ctx, cmd.Once)
	}
	if len(cmd.Do) > 0 {
		c.instance.metrics.recordWrite(w, err)
	}
	return w, version, err
}

// execute executes a command in the group. It first declares the handle's types if the schema does not contain them. It
// downgrades the command if some member does not support it.
func (c *collection) execute(ctx context.Context, cmd replica.Command) (*result, Version, error) {
	if t := c.txnOf(ctx); t != nil {
		t.fail(errWrongHandle)
		return new(result), 0, notApplied(errWrongHandle)
	}
	if cmd.Type != 0 || !cmd.V4 && cmd.Once == nil { // a policy can be set before any writer has declared the types
		if err := c.ensureDeclared(ctx); err != nil {
			return new(result), 0, err
		}
	}
	if c.client != nil {
		return c.client.execute(ctx, cmd)
	}
	if err := c.checkSupported(ctx, &cmd); err != nil {
		return new(result), 0, err
	}
	if err := c.preserveOverfull(ctx, &cmd); err != nil {
		return new(result), 0, err
	}
	reserved, err := c.checkQuota(ctx, &cmd)
	if errors.Is(err, ErrQuotaExceeded) {
		return c.recordedOr(ctx, cmd.Once, err)
	}
	if err != nil {
		return new(result), 0, err
	}
	defer c.instance.usage.release(reserved)
	ctx = c.withSpanName(ctx, &cmd)
	if c.kind.prioritized {
		c.noteOwnReplacement(ctx, &cmd)
		c.attachTrace(ctx, &cmd)
	}
	for {
		cmd.Type = c.types.currentDigest(cmd.Type)
		newer := cmd.V3 || cmd.Turn != 0
		if newer && !c.group.Supports(replica.Command{V3: true}) {
			if older, ok := cmd.Downgrade(); ok {
				cmd = older
			}
		}
		res, err := c.group.Execute(ctx, cmd)
		if newer && errors.Is(err, groups.ErrUnsupportedByMember) {
			if older, ok := cmd.Downgrade(); ok {
				cmd = older
				continue
			}
		}
		if err == nil {
			err = onceError(&res.Value.Result)
		}
		if err != nil {
			return new(result), 0, err
		}
		if res.Value.Replayed {
			res.Index = Version(res.Value.FirstVersion)
		}
		switch w := res.Value; w.Problem {
		case replica.UnknownTypes:
			if c.kind.isLock() && cmd.Type != c.types.digest() { // a detached lease cannot exist without its type
				return w, res.Index, nil
			}
		case replica.Undecodable:
			return new(result), 0, notApplied(errUndecodable)
		default:
			return w, res.Index, nil
		}
		if err := c.sendDeclare(ctx); err != nil { // the group switched to a history that lacks the types
			return new(result), 0, err
		}
	}
}

// executeMany executes commands in one call of the group, without the preparations of execute.
func (c *collection) executeMany(ctx context.Context, cmds ...replica.Command) ([]*result, error) {
	if c.client == nil {
		batch, err := c.group.ExecuteMany(ctx, cmds...)
		return batch.Values, err
	}
	x := &writeExchange{commands: cmds}
	if err := c.client.submit(ctx, x); err != nil {
		return nil, err
	}
	results := make([]*result, len(cmds))
	for i := range results {
		results[i] = &x.results[i].result
	}
	return results, nil
}

// errUndecodable rejects a write that would remove a value that the caller cannot decode, and so lose it.
var errUndecodable = fmt.Errorf("%w: the type of this program cannot hold the element", ErrTypeMismatch)

// ensureDeclared adds the handle's types to the schema unless it already contains them. It fails if they are
// incompatible with the schema.
func (c *collection) ensureDeclared(ctx context.Context) error {
	if c.declared.Load() {
		return nil
	}
	if c.owner != nil {
		return c.sendDeclare(ctx)
	}
	if c.client != nil {
		if err := c.client.prepareWrite(ctx); err != nil {
			return err
		}
	}
	schema := c.schema()
	if err := c.types.checkSchema(&schema); err != nil {
		return notApplied(err)
	}
	if !schema.Knows(c.types.digest()) {
		return c.sendDeclare(ctx)
	}
	c.declared.Store(true)
	return nil
}

// sendDeclare executes a Declare with the handle's types. If they are incompatible with the schema, it fails and the
// other nodes log the mismatch.
func (c *collection) sendDeclare(ctx context.Context) error {
	if c.owner != nil {
		c.declared.Store(true) // the client declares its types before it repeats the command
		return errTypesUnknown
	}
	own := c.types.current.Load()
	if own == nil {
		return notApplied(errUndeclared)
	}
	cmd := replica.Command{Do: []replica.Op{replica.DeclareOp(own.row, c.capacity)}}
	results, err := c.executeMany(c.withSpanName(ctx, &cmd), cmd)
	if err == nil && c.client != nil {
		err = c.strong(ctx) // fetches the new schema
	}
	if err != nil && !errors.Is(err, ErrNotApplied) { // the caller's write has not been sent
		err = fmt.Errorf("%w: declaring the type: %s", ErrNotApplied, err)
	}
	if err != nil {
		return err
	}
	problem := results[0].Problem
	c.declared.Store(problem == replica.None)
	switch problem {
	case replica.TypeMismatch:
		err := c.checkSchema()
		if err == nil && c.types.current.Load() != own { // the handle has adopted JSON values
			return c.ensureDeclared(ctx)
		}
		return notApplied(cmp.Or(err, ErrTypeMismatch))
	case replica.TooManyTypes:
		return notApplied(errTooManyTypes)
	default:
		return nil
	}
}
