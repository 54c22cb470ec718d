package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
)

// BatchWrites tracks the writes with WithBatch during a call of the handler of Cursor.Run. A collection cannot tell a second
// write for the same items from a repetition, and would drop it as a duplicate. It is safe for concurrent use.
type BatchWrites struct {
	// Input and Reader are constant once the reader has its cursor.
	Input  Input
	Reader replica.CursorRef

	mu sync.Mutex
	// reserved holds the writes that are in flight or have succeeded. It is nil between the calls of the handler.
	reserved map[batchTarget][]*replica.Identity
	// err is the error of a rejected write.
	err error
}

// batchWritesKey is the context key of a *BatchWrites.
type batchWritesKey struct{}

// batchTarget identifies a source in a collection, across the handles of a node.
type batchTarget struct {
	node       *node.Node
	kind, name string
	source     replica.RecordID
}

// Begin starts a call of the handler, and returns its context.
func (w *BatchWrites) Begin(ctx context.Context) context.Context {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reserved, w.err = make(map[batchTarget][]*replica.Identity), nil
	return w.Track(ctx)
}

// Track returns a context whose writes w tracks.
func (w *BatchWrites) Track(ctx context.Context) context.Context {
	return context.WithValue(ctx, batchWritesKey{}, w)
}

// End finishes the call, and returns an error if a write was rejected.
func (w *BatchWrites) End() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reserved = nil
	return w.err
}

// reserveBatch reserves the offsets of a write with WithBatch for the rest of the handler's call, and fails if another write has
// any of them. The caller must call release if the write does not succeed. Other writes reserve nothing.
func reserveBatch(ctx context.Context, c *Collection, o *replica.Identity) (release func(), err error) {
	w := batchWritesOf(ctx, o)
	if w == nil {
		return func() {}, nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	reserved, target := w.reserved, batchTarget{c.Local.Node, c.Kind.Name, c.Name, o.ID}
	if reserved == nil {
		return func() {}, nil
	}
	for _, other := range reserved[target] {
		if other.Batch.First <= o.Sequence && o.Batch.First <= other.Sequence {
			w.err = fault.Rejected(fmt.Errorf("the handler has already written to %q with the source %q for these items; "+
				"the first write counts for all offsets from %d to %d, so this source will skip them even in a corrected handler: "+
				"write their missing output with another source name, and use one write for each later batch",
				c.Name, o.Name, other.Batch.First, other.Sequence))
			return nil, w.err
		}
	}
	reserved[target] = append(reserved[target], o)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		reserved[target] = slices.DeleteFunc(reserved[target], func(other *replica.Identity) bool { return other == o })
	}, nil
}

// batchWritesOf returns the BatchWrites that tracks a write, or nil if there is none.
func batchWritesOf(ctx context.Context, o *replica.Identity) *BatchWrites {
	if o == nil || o.Batch == nil {
		return nil
	}
	w, _ := ctx.Value(batchWritesKey{}).(*BatchWrites)
	return w
}

// executeReserved executes a command between reserveBatch and, unless the command has used up its offsets, the release.
func executeReserved(ctx context.Context, c *Collection, cmd replica.Command) (*exchange.Reply, groups.Index, error) {
	if cmd.Identity != nil && cmd.Identity.Call != nil {
		done, err := useStep(c, cmd.Identity)
		if err != nil {
			return new(exchange.Reply), 0, err
		}
		res, version, err := c.Backend.Execute(ctx, cmd)
		if err := done(res, err == nil && (res.Replayed || cmd.IsFinal(&res.Result)), err); err != nil {
			return new(exchange.Reply), 0, err
		}
		return res, version, nil
	}
	if batchWritesOf(ctx, cmd.Identity) == nil {
		return c.Backend.Execute(ctx, cmd)
	}
	release, err := reserveBatch(ctx, c, cmd.Identity)
	if err != nil {
		return new(exchange.Reply), 0, err
	}
	res, version, err := c.Backend.Execute(context.WithValue(ctx, batchWritesKey{}, nil), cmd) // its lookups are not further writes
	if err != nil || !res.Replayed && !cmd.IsFinal(&res.Result) {
		release()
	}
	return res, version, err
}

var errInvalidBatch = errors.New("a batch needs at least one item, and offsets from 1 on in ascending order")

// WithBatch implements WithBatch for the offsets of a batch and the time of its last item.
func WithBatch(ctx context.Context, source string, first, last uint64, lastTime time.Time) context.Context {
	id := &WriteID{Mode: replica.BySource, Name: source, Sequence: last, batch: &replica.BatchMark{First: first, Time: logread.AtTime(lastTime).Time}}
	if w, ok := ctx.Value(batchWritesKey{}).(*BatchWrites); ok {
		id.Input = w.Input
	}
	return context.WithValue(ctx, WriteIDKey{}, WriteIDFunc(func(context.Context) (*WriteID, error) {
		if first == 0 || first > last {
			return nil, fault.Rejected(errInvalidBatch)
		}
		return id, id.checkName()
	}))
}
