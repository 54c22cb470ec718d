package collections

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

const (
	// A chunk of a stream ends after maxChunkChanges changes or maxChunkBytes bytes.
	maxChunkChanges = 1024
	maxChunkBytes   = 256 << 10
)

// watchExchange streams the changes after a position; see replicaView.streamChanges.
type watchExchange struct {
	from Version
	// sync makes the member catch up with the leader first. follow makes it wait for further changes.
	sync, follow bool

	schema  replica.Schema
	changes []watchedChange
	// caughtUp reports that the member has sent all of its changes up to the position reached.
	caughtUp bool
	reached  Version
}

type watchedChange struct {
	replica.Change
	resume Version
}

func (*watchExchange) method() method { return methodWatch }

func (x *watchExchange) request(c *wirefmt.Coder) {
	wirefmt.Uint(c, &x.from)
	c.Bool(&x.sync)
	c.Bool(&x.follow)
}

func (x *watchExchange) response(c *wirefmt.Coder) {
	schemaFields(c, &x.schema)
	wirefmt.List(c, &x.changes, maxChunkChanges, 1, func(w *watchedChange, c *wirefmt.Coder) {
		w.Change.Fields(c)
		wirefmt.Uint(c, &w.resume)
	})
	c.Bool(&x.caughtUp)
	wirefmt.Uint(c, &x.reached)
}

func (x *watchExchange) serve(ctx context.Context, m *member, flush func() error) (err error) {
	if x.sync {
		if err := m.strong(ctx); err != nil {
			return err
		}
	}
	size, sent, finished := 0, x.from, false
	send := func() bool {
		err = flush()
		clear(x.changes)
		x.changes, size = x.changes[:0], 0
		return err == nil
	}
	x.changes = nil
	m.streamChanges(ctx, x.from, func(s *replica.Schema, change *replica.Change, resume Version) bool {
		x.schema, x.changes, x.caughtUp = *s, append(x.changes, watchedChange{*change, resume}), false
		size += len(change.Key) + len(change.Priority) + len(change.OldPriority) + len(change.New.Data) + len(change.Old.Data)
		return len(x.changes) < maxChunkChanges && size < maxChunkBytes || send()
	}, func(position Version) bool {
		x.caughtUp, x.reached = true, position
		if (len(x.changes) > 0 || position != sent) && !send() {
			return false
		}
		sent, finished = position, !x.follow
		return !finished
	})
	if err == nil && !finished {
		err = notApplied(ErrClosed) // or ctx is done, and the client has gone
	}
	return err
}

// changes implements clientCore.
func (cl *client) changes(ctx context.Context, from Version, follow bool, yield func(*event) bool) error {
	// The request is updated after each change, so that another member can continue the stream.
	x := &watchExchange{from: from, sync: !isStale(ctx) && (from == 0 || !follow), follow: follow}
	deliver := cl.eventsOf(yield)
	var partial partialWrite
	var mismatch error
	each := func() bool {
		if len(x.changes) > 0 {
			cl.learnSchema(&x.schema)
			mismatch = notApplied(cl.types.checkSchema(&x.schema))
			if mismatch != nil {
				return false
			}
		}
		for i := range x.changes {
			w := &x.changes[i]
			if partial.isRepetition(w, x.from) {
				continue
			}
			x.from = w.resume
			if !deliver(&x.schema, &w.Change, w.resume) {
				return false
			}
		}
		if x.caughtUp && partial.delivered == 0 {
			x.from = x.reached
		}
		return true
	}
	for {
		err := cl.stream(ctx, &restartableWatch{x, &partial}, readMode(ctx), each)
		if err == nil || !follow || ctx.Err() != nil || !cl.sleep(ctx, offlineRetryDelay) {
			return errors.Join(err, mismatch)
		}
	}
}

// partialWrite tracks the changes of a write that a stream has delivered only in part. Another member starts again at the
// first change of that write.
type partialWrite struct {
	version uint64
	// delivered counts the changes that the loop has received, and seen counts the changes of the current stream.
	delivered, seen int
}

// isRepetition records a change and reports whether it was already delivered. from is the position before the change.
func (p *partialWrite) isRepetition(w *watchedChange, from Version) bool {
	if w.Kind == changeReset || w.Version != p.version {
		*p = partialWrite{version: w.Version}
	}
	if w.resume != from || w.resume == resumeWithReset { // the write is complete, or another member will start with a Reset
		*p = partialWrite{}
		return false
	}
	p.seen++
	if p.seen <= p.delivered {
		return true
	}
	p.delivered++
	return false
}

// restartableWatch is a watchExchange that notifies its partialWrite when a stream starts.
type restartableWatch struct {
	*watchExchange
	partial *partialWrite
}

func (x *restartableWatch) request(c *wirefmt.Coder) {
	x.partial.seen = 0
	x.watchExchange.request(c)
}

func (x *restartableWatch) serve(ctx context.Context, m *member, flush func() error) error {
	x.partial.seen = 0
	return x.watchExchange.serve(ctx, m, flush)
}

// watch implements core.
func (cl *client) watch(ctx context.Context, from Version, yield func(*event) bool) {
	_ = cl.changes(ctx, from, true, yield) // Connection and When report the causes
}

// readChanges implements Changes; see [MapClient.Changes].
//
//go:noinline
func readChanges[K comparable, V any](ctx context.Context, c clientCore, from Version, decode func(*event) (Change[K, V], bool)) iter.Seq2[Change[K, V], error] {
	return func(yield func(Change[K, V], error) bool) {
		err := c.changes(ctx, from, false, func(e *event) bool {
			change, ok := decode(e)
			return !ok || yield(change, nil)
		})
		if err != nil {
			yield(Change[K, V]{}, err)
		}
	}
}

// exportExchange streams an export.
type exportExchange struct {
	stale bool
	// started is set once the client has written a chunk. Another member cannot continue the export.
	started bool

	data []byte
}

func (*exportExchange) method() method { return methodExport }

func (x *exportExchange) request(c *wirefmt.Coder) {
	c.Bool(&x.stale)
	c.Bool(&x.started)
}

func (x *exportExchange) response(c *wirefmt.Coder) { c.Part(&x.data) }

func (x *exportExchange) serve(ctx context.Context, m *member, flush func() error) error {
	switch {
	case x.started:
		return notApplied(errors.New("the export is incomplete, because the client has lost the member that was sending it"))
	case !x.stale:
		if err := m.strong(ctx); err != nil {
			return err
		}
	}
	w := &exportWriter{x: x, flush: flush}
	x.data = nil
	err := m.export(ctx, w)
	if err == nil {
		err = w.send()
	}
	x.data = nil
	if errors.Is(err, errStopped) {
		return errStopped
	}
	return err
}

// exportWriter collects the output of an export into chunks.
type exportWriter struct {
	x     *exportExchange
	flush func() error
}

func (w *exportWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := p[n:min(len(p), n+maxChunkBytes-len(w.x.data))]
		w.x.data, n = append(w.x.data, part...), n+len(part)
		if len(w.x.data) == maxChunkBytes {
			err = w.send()
		}
	}
	return n, err
}

func (w *exportWriter) send() error {
	err := w.flush()
	w.x.data = w.x.data[:0]
	return err
}

// export implements core.
func (cl *client) export(ctx context.Context, w io.Writer) (writeErr error) {
	x := &exportExchange{stale: isStale(ctx)}
	err := cl.stream(ctx, x, modeOf(x.stale), func() bool {
		x.started = true
		_, writeErr = w.Write(x.data)
		return writeErr == nil
	})
	return errors.Join(err, writeErr)
}
