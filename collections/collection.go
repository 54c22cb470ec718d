package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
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

// collection is the part of an untyped handle that all roles share. It encodes requests, builds commands from them and
// passes the commands to its backend. Fields without a note on synchronization are constant once the handle is open.
type collection struct {
	backend backend
	name    string
	kind    kind
	reader  bool
	// capacity is the limit requested with Bounded. Zero means that the option was not given.
	capacity uint64
	types    *types
	// priorityTypes encodes the priorities of a queue in the same way as keys. It is nil for other kinds.
	priorityTypes *types
	instance      *instance
	// hooks run when the network is closed.
	hooks *shutdownHooks
	// renewals is shared by all handles of the node.
	renewals *cursorRenewals
	tracer   *tracing.Tracer
	// declared is set once the schema is known to contain the types of this handle.
	declared atomic.Bool

	// lifetime is canceled with the cause ErrClosed when the handle is closed.
	lifetime context.Context
	cancel   context.CancelFunc
	// tasks tracks the background goroutines of the handle.
	tasks *service.TaskGroup
	// closers close what is built on the collection, while it can still execute commands.
	closers []func()
	turns   turns
	updates updateBatcher
}

// newCollection returns a collection without a backend and a lifetime. The key type of priorityPair is the priority type of
// a queue; priorityPair is nil for other kinds.
func newCollection(net *mosaik.Network, k kind, o *options, pair, priorityPair typePair) (*collection, error) {
	t, priorities, err := handleTypes(pair, priorityPair)
	if err != nil {
		return nil, err
	}
	own, err := newInstance(net, k, o)
	if err != nil {
		return nil, err
	}
	c := &collection{
		name: o.name, kind: k, capacity: o.capacity, types: t, priorityTypes: priorities, instance: own,
		tracer: own.node.Tracer, tasks: new(service.TaskGroup),
	}
	c.turns.handle = rand.Uint64()
	return c, nil
}

// startLifetime derives the lifetime of the handle from parent.
func (c *collection) startLifetime(parent context.Context) {
	lifetime, cancel := context.WithCancelCause(parent)
	c.lifetime, c.cancel = lifetime, func() { cancel(ErrClosed) }
}

// runClosers closes what is built on the collection.
func (c *collection) runClosers() {
	for _, f := range c.closers {
		f()
	}
}

// stopTasks ends the lifetime and waits for the background goroutines. It reports whether this is the first call.
func (c *collection) stopTasks() bool {
	first := c.tasks.Close()
	c.cancel()
	c.tasks.Wait()
	return first
}

// newLogger returns a logger that names the collection.
func (c *collection) newLogger() *slog.Logger {
	return c.instance.node.Logger.With("collection", c.name, "kind", c.kind.name)
}

// openError adds the kind and the name to an error that prevents a handle from opening.
func (c *collection) openError(err error) error {
	return fmt.Errorf("collections: %s %q: %w", c.kind.name, c.name, err)
}

// handleTypes returns the types for the arguments of newCollection. priorities is nil if priorityPair is.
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

// background runs f in a goroutine that Close waits for. It returns false if the handle is closed.
func (c *collection) background(f func()) bool { return c.tasks.TryGo(f) }

// applyInGroup implements executor.apply for the backends whose commands reach the group. It declares the handle's types
// if the schema does not contain them, calls execute and records the outcome.
func (c *collection) applyInGroup(ctx context.Context, cmd replica.Command, execute func(context.Context, replica.Command) (*result, Version, error)) (res *result, version Version, err error) {
	if t := c.txnOf(ctx); t != nil {
		t.abort(errWrongHandle)
		err = notApplied(errWrongHandle)
	} else if cmd.Type != 0 || !cmd.V4 && cmd.Identity == nil { // a policy can be set before any writer has declared the types
		err = c.ensureDeclared(ctx)
	}
	if err == nil {
		res, version, err = executeReserved(ctx, c, cmd, execute)
	} else {
		res = new(result)
	}
	if res.Replayed {
		noteDuplicate(ctx, cmd.Identity)
	}
	if len(cmd.Do) > 0 {
		c.instance.metrics.recordWrite(res, err)
	}
	return res, version, err
}

// errUndecodable rejects a write that would remove a value that the caller cannot decode, and so lose it.
var errUndecodable = fmt.Errorf("%w: the type of this program cannot hold the element", ErrTypeMismatch)

// ensureDeclared adds the handle's types to the schema unless it already contains them. It fails if they are
// incompatible with the schema.
func (c *collection) ensureDeclared(ctx context.Context) error {
	if c.declared.Load() {
		return nil
	}
	if err := c.backend.prepareWrite(ctx); err != nil {
		return err
	}
	schema := c.backend.schema()
	if err := c.types.checkSchema(&schema); err != nil {
		return notApplied(err)
	}
	if !schema.Knows(c.types.digest()) {
		return c.backend.declare(ctx)
	}
	c.declared.Store(true)
	return nil
}

// sendDeclare executes a Declare with the handle's types. If they are incompatible with the schema, it fails and the
// other nodes log the mismatch. refreshSchema is called once the command is applied.
func (c *collection) sendDeclare(ctx context.Context, refreshSchema func(context.Context) error) error {
	own := c.types.current.Load()
	if own == nil {
		return notApplied(errUndeclared)
	}
	cmd := replica.Command{Do: []replica.Op{replica.DeclareOp(own.row, c.capacity)}}
	results, err := c.backend.applyMany(c.withSpanName(ctx, &cmd), cmd)
	if err == nil {
		err = refreshSchema(ctx)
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
