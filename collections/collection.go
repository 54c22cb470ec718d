package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/node"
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
}

// collection is the untyped handle behind collections of all kinds. The exported handles wrap it and add Go types; see
// core. Fields without a note on synchronization are constant after openCollection.
type collection struct {
	name   string
	kind   kind
	reader bool
	// capacity is the limit requested with Bounded. Zero means that the option was not given.
	bound uint64
	types *types
	// priorityTypes encodes the priorities of a queue in the same way as keys. It is nil for other kinds.
	ranks    *types
	instance *instance
	service  *service
	group    *groups.Group[replica.Command, question, *wrote]
	// txn is the transaction that this handle belongs to. It is nil for ordinary handles.
	txn    *txn
	tracer *tracing.Tracer

	// declared is set once the schema is known to contain the types of this handle.
	ready atomic.Bool
	// lifetime is canceled by close, with the cause ErrClosed.
	life   context.Context
	cancel context.CancelFunc
	// mu guards closed, and prevents calls of wg.Go after close.
	mu     sync.Mutex
	closed bool
	// wg tracks the background goroutines of the handle.
	work  sync.WaitGroup
	turns turns
	races races

	// claimer claims jobs. It is nil unless the handle is a queue writer.
	taker *taker
	// maxAttempts is the value of MaxAttempts. Zero means no limit.
	attempts uint64

	// pendingQuota is the value of the Quota option until it is stored in the collection, and nil afterwards.
	newQuota atomic.Pointer[int64]

	// lengthConfirmed is set once a strong read has confirmed the length of a list; see preserveOverfull.
	current atomic.Bool
}

// openCollection joins the group of a collection and starts the handle's background work. It does not wait for other
// nodes. The key type of priorityPair is the priority type of a queue; priorityPair is nil for other kinds.
func join(net *mosaik.Network, k kind, name string, reader bool, of, ranks pair, opts []Option) (*collection, error) {
	o, err := collect(name, opts)
	if err != nil {
		return nil, err
	}
	given := name
	name = o.name
	var priorities *types
	ranked := ""
	if ranks != nil {
		if priorities, err = typesOf(ranks, ""); err != nil {
			return nil, err
		}
		if own := priorities.known.Load(); own != nil {
			ranked = own.row.Key
		}
	}
	t, err := typesOf(of, ranked)
	if err != nil {
		return nil, err
	}
	group := []groups.Option{groups.WithName(k.name + " " + name), groups.WithCodec(replica.Codec())}
	votes := !reader && (t.known.Load() != nil || o.votes)
	if !votes {
		group = append(group, groups.WithPreference(groups.Observer))
	}
	if net == nil {
		return nil, fmt.Errorf("collections: %s %q: the network is nil", k.name, name)
	}
	own := &instance{kind: k, name: name, secret: o.secret, tickets: o.tickets}
	own.observes.Store(!votes)
	logger := node.Of(net).Logger.With("collection", name, "kind", k.name)
	own.memory.log = logger
	g, err := groups.Join(net, o.key, func() *machine { return newMachine(k, own) }, append(group, o.groups...)...)
	if err != nil {
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, name, err)
	}
	input.Tell(node.Of(net).Logger, k.name, given, name)
	c := &collection{name: name, kind: k, reader: reader, bound: o.bound, types: t, ranks: priorities, instance: own, group: g, attempts: o.attempts, tracer: node.Of(net).Tracer}
	c.see(func(m *machine) {
		c.instance = m.instance // all handles share the instance of the first handle
		if c.types, err = c.instance.enter(c, t); err == nil {
			c.types.learn(m.data.Schema())
		}
	})
	if err == nil {
		c.service, err = serviceOf(net)
	}
	if err != nil {
		_ = g.Close()
		return nil, fmt.Errorf("collections: %s %q: %w", k.name, name, err)
	}
	c.service.opened(c.instance, g.ID())
	if p := groups.PreferenceOf(o.groups...); votes && p != groups.Observer && c.instance.observes.CompareAndSwap(true, false) {
		_ = g.SetPreference(p) // fails only if the group has stopped, which later calls report
	}
	c.turns.handle = rand.Uint64()
	life, cancel := context.WithCancelCause(context.Background())
	c.life, c.cancel = life, func() { cancel(ErrClosed) }
	if k.ranked && !reader {
		c.taker = newTaker(net, c)
	}
	if o.quota != nil && !reader && k != kindLock {
		c.newQuota.Store(o.quota)
		c.work.Go(func() { c.storeQuota(node.Of(net), *o.quota, logger) })
	}
	c.work.Go(func() {
		err := c.when().Online(c.life)
		if err == nil && len(o.key.Former()) > 0 {
			tellFormer(net, g.ID(), k.name+" "+name, logger)
		}
		if errors.Is(err, ErrTypeMismatch) {
			logger.Warn("this program cannot use the collection", "err", err)
			_ = c.tell(c.life) // makes the other nodes log the mismatch
		} else if !reader && (t.known.Load() != nil || o.votes) {
			c.keep(c.life, logger)
		}
	})
	return c, nil
}

// inspect calls f with the local state machine. f must not modify it. If the handle is closed, f is not called. In a
// transaction, f receives the transaction's copy, and the transaction then depends on the whole collection.
func (c *collection) see(f func(*machine)) {
	if t := c.txn; t != nil {
		t.whole = true
		f(t.copy)
		return
	}
	_ = c.ask(context.Background(), look(f), groups.Weak)
}

// runQuery runs a query on the local state machine.
func (c *collection) ask(ctx context.Context, q question, consistency groups.Consistency) error {
	_, err := c.group.Query(ctx, q, consistency)
	return err
}

// now returns the group's time in Unix nanoseconds.
func (c *collection) now() int64 { return c.group.Time().UnixNano() }

func (c *collection) length() (n int) {
	c.see(func(m *machine) {
		if n = m.data.Len(); m.data.NextDue() != 0 {
			n -= m.data.Table().Overdue(c.now())
		}
	})
	return n
}

func (c *collection) version() Version { return c.group.Committed() }

func (c *collection) strong(ctx context.Context) error {
	return c.ask(ctx, look(func(*machine) {}), groups.Strong)
}

func (c *collection) close() error {
	if c.txn != nil {
		return nil
	}
	if c.taker != nil {
		c.taker.close()
	}
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.work.Wait()
	if first {
		unused, last := c.instance.leave(c, c.types)
		if unused && !last {
			c.see(func(m *machine) {
				m.dropIndex(func(x *index) bool { return x.types == c.types })
			})
		}
		if last {
			c.service.closed(c.instance)
		}
	}
	return c.group.Close()
}

// background runs f in a goroutine that Close waits for. It returns false if the handle is closed.
func (c *collection) background(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.work.Go(f)
	}
	return !c.closed
}

// apply executes a command in the group, or on the transaction's copy if the handle belongs to a transaction. The
// result is never nil.
func (c *collection) apply(ctx context.Context, cmd replica.Command) (*wrote, Version, error) {
	if c.txn != nil {
		w, err := c.txn.apply(&cmd, c.now())
		if w.Problem == replica.Unfit {
			err = c.refuse(errUnfit)
		}
		return &w, 0, err
	}
	w, version, err := c.execute(ctx, cmd)
	if len(cmd.Do) > 0 {
		c.instance.numbers.wrote(w, err)
	}
	return w, version, err
}

// execute executes a command in the group. It first declares the handle's types if the schema does not contain them. It
// downgrades the command if some member does not support it.
func (c *collection) execute(ctx context.Context, cmd replica.Command) (*wrote, Version, error) {
	if t := c.within(ctx); t != nil {
		t.fail(errOther)
		return new(wrote), 0, refused(errOther)
	}
	if err := c.declare(ctx); err != nil {
		return new(wrote), 0, err
	}
	if err := c.keepOverfull(ctx, &cmd); err != nil {
		return new(wrote), 0, err
	}
	reserved, err := c.checkQuota(ctx, &cmd)
	if err != nil {
		return new(wrote), 0, err
	}
	defer c.instance.usage.release(reserved)
	ctx = c.named(ctx, &cmd)
	for {
		newer := cmd.V3 || cmd.Turn != 0
		if newer && !c.group.Takes(replica.Command{V3: true}) {
			if older, ok := cmd.Older(); ok {
				cmd = older
			}
		}
		res, err := c.group.Execute(ctx, cmd)
		if newer && errors.Is(err, groups.ErrNotKnownYet) {
			if older, ok := cmd.Older(); ok {
				cmd = older
				continue
			}
		}
		if err != nil {
			return new(wrote), 0, err
		}
		switch w := res.Value; w.Problem {
		case replica.UnknownTypes:
		case replica.Unfit:
			return new(wrote), 0, refused(errUnfit)
		default:
			return w, res.Index, nil
		}
		if err := c.tell(ctx); err != nil { // the group switched to a history that lacks the types
			return new(wrote), 0, err
		}
	}
}

// errUndecodable rejects a write that would remove a value that the caller cannot decode, and so lose it.
var errUnfit = fmt.Errorf("%w: the type of this program cannot hold the element", ErrTypeMismatch)

// ensureDeclared adds the handle's types to the schema unless it already contains them. It fails if they are
// incompatible with the schema.
func (c *collection) declare(ctx context.Context) error {
	if c.ready.Load() {
		return nil
	}
	var known bool
	var err error
	c.see(func(m *machine) {
		known, err = m.data.Schema().Knows(c.types.digest()), c.types.fit(m.data.Schema())
	})
	if err != nil {
		return refused(err)
	}
	if !known {
		return c.tell(ctx)
	}
	c.ready.Store(true)
	return nil
}

// sendDeclare executes a Declare with the handle's types. If they are incompatible with the schema, it fails and the
// other nodes log the mismatch.
func (c *collection) tell(ctx context.Context) error {
	own := c.types.known.Load()
	if own == nil {
		return refused(errUndeclared)
	}
	op := replica.DeclareOp(own.row, c.bound)
	cmd := replica.Command{Do: []replica.Op{op}}
	res, err := c.group.Execute(c.named(ctx, &cmd), cmd)
	if err != nil && !errors.Is(err, ErrNotApplied) { // the caller's write has not been sent
		err = fmt.Errorf("%w: declaring the type: %s", ErrNotApplied, err)
	}
	if err != nil {
		return err
	}
	problem := res.Value.Problem
	c.ready.Store(problem == replica.None)
	switch problem {
	case replica.OtherTypes:
		return refused(cmp.Or(c.fit(), ErrTypeMismatch))
	case replica.ManyTypes:
		return refused(errManyTypes)
	default:
		return nil
	}
}
