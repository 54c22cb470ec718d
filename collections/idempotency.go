package collections

import (
	"context"
	"encoding/hex"
	"iter"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// MaxIdempotencyKey is the maximum length of an idempotency key and of the name of a source, in bytes.
const MaxIdempotencyKey = 1024

const _ = uint(engine.MaxIdentityName-MaxIdempotencyKey) + uint(MaxIdempotencyKey-engine.MaxIdentityName) // the limits must be equal

var (
	// ErrKeyReused reports that an idempotency key was already used for a different write to the same collection. It
	// wraps [ErrNotApplied].
	ErrKeyReused = fault.ErrKeyReused

	// ErrResultDropped reports that a write was applied by an earlier attempt with the same idempotency key, and that the
	// collection has dropped its result to save memory. The write was not applied again.
	ErrResultDropped = fault.ErrResultDropped

	// ErrSequenceForgotten reports that a collection cannot tell whether it has accepted a sequence number, because the source
	// has had too many gaps since. An earlier write with that number may have been applied. This one was not, so the error wraps
	// [ErrNotApplied]. Retrying does not help.
	ErrSequenceForgotten = fault.ErrSequenceForgotten

	// ErrSequenceMissing reports that a collection lacks the previous write of [WithSequenceAfter], for example because it was
	// restored from a backup or created again. The producer should continue after LastSequence. The error wraps [ErrNotApplied].
	ErrSequenceMissing = fault.ErrSequenceMissing
)

// WithIdempotencyKey returns a context with which a write takes effect at most once. If the write is repeated with the
// same key, on any handle of any node and also after restarts, it is not applied again and returns the first outcome
// with Duplicate set. So it is safe to repeat a write after [ErrOutcomeUnknown]:
//
//	_, err := balances.Add(collections.WithIdempotencyKey(ctx, payment.ID), "alice", 100)
//
// A key identifies one write to one collection, and has 1 to [MaxIdempotencyKey] bytes. A different write with the same
// key fails with [ErrKeyReused]. The functions of Update and Tx cannot be compared, so a repetition may have another
// function. A write that fails with [ErrNotApplied] does not use up its key.
//
// A collection remembers a key for 10 minutes, or for at least one minute while it holds 500,000 keys. It rejects
// further keys within that minute with groups.ErrOverloaded. See also [ErrResultDropped].
//
// See docs/guide/exactly-once.md.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return engine.WithWriteID(ctx, replica.ByKey, key, 0, 0)
}

// WithSequence returns a context with which a write or a transaction takes effect at most once, without a time limit.
// The collection accepts each sequence number of a source once, in any order. Use it for a producer that numbers its input,
// such as the lines of a file. Handlers use [Step] instead.
//
// A write whose number was already accepted has no effect, returns no error and sets Outcome.Duplicate. If that number is the
// source's highest, the write returns the first outcome. Otherwise only Version and Duplicate are meaningful. A write that
// fails with [ErrNotApplied] does not use up its number. A batch, such as PutAll, is atomic and limited to 4 MiB.
//
// The name of a source has 1 to [MaxIdempotencyKey] bytes. A collection keeps up to 65,536 sources, each until DeleteSource.
// Numbers may be skipped. The collection tracks a source's highest 4,096 gaps, and lower numbers fail with
// [ErrSequenceForgotten].
//
// WithSequence replaces any other identity in ctx.
func WithSequence(ctx context.Context, source string, sequence uint64) context.Context {
	return WithSequenceAfter(ctx, source, 0, sequence)
}

// WithSequenceAfter is like [WithSequence], but the write fails with [ErrSequenceMissing] unless the collection has accepted the
// number previous from the source. Zero means no condition. A sequential producer passes the number of its previous write, so
// that it leaves no gap if the collection loses its latest writes, and can always continue after LastSequence.
func WithSequenceAfter(ctx context.Context, source string, previous, sequence uint64) context.Context {
	return engine.WithWriteID(ctx, replica.BySource, source, previous, sequence)
}

// DetectDuplicate returns a context for one write, and a function that reports whether that write was a duplicate. It provides
// [Outcome].Duplicate for the writes that return no Outcome, such as Append and Tx.
func DetectDuplicate(ctx context.Context) (_ context.Context, duplicate func() bool) {
	detected := new(atomic.Bool)
	return context.WithValue(ctx, engine.DuplicateKey{}, detected), detected.Load
}

// Source describes a source of sequence numbers, or the consumer whose handlers make steps; see [WithSequence] and [Step].
type Source struct {
	// Name is the name of the source. If the collection has not stored the name, it is "#" followed by a hash.
	Name string
	// Last is the highest number that the collection has accepted.
	Last uint64
	// Time is the time of the latest accepted write, on the group's clock.
	Time time.Time
}

// baseHandle provides the methods for sources, which all replicas and clients have, and the operations that are not public.
type baseHandle struct {
	backend any // a member.Handle or a *clientBackend; see backendOf
	sources engine.SourceStore
}

// LastSequence returns the highest sequence number that the collection has accepted from a source; see [WithSequence].
// It returns false if there is none. The read is always linearizable.
//
//go:noinline
func (h baseHandle) LastSequence(ctx context.Context, source string) (uint64, bool, error) {
	return h.sources.LastSequence(ctx, source)
}

// Sources returns the sources of the collection in no particular order. It reads them linearizably, page by page, and an error
// ends the sequence.
//
//go:noinline
func (h baseHandle) Sources(ctx context.Context) iter.Seq2[Source, error] {
	return func(yield func(Source, error) bool) {
		for after := []byte(nil); ; {
			page, err := h.sources.SourcesAfter(ctx, after)
			if err != nil {
				yield(Source{}, err)
				return
			}
			for _, s := range page {
				if s.Name == "" {
					s.Name = "#" + hex.EncodeToString(s.ID[:])
				}
				if !yield(Source{s.Name, s.Last, engine.TimeOrZero(s.Time)}, nil) {
					return
				}
			}
			if len(page) < exchange.MaxSourcesPage {
				return
			}
			after = page[len(page)-1].ID[:]
		}
	}
}

// DeleteSource removes the source with a [Source.Name], and reports whether it existed. The collection then accepts each of its
// numbers again, so delete a source only after its producer has finished.
//
//go:noinline
func (h baseHandle) DeleteSource(ctx context.Context, name string) (bool, error) {
	return h.sources.DeleteSource(ctx, name)
}
