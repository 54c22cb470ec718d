package collections

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/fingerprint"
)

// MaxIdempotencyKey is the maximum length of an idempotency key and of the name of a source, in bytes.
const MaxIdempotencyKey = 1024

var (
	// ErrKeyReused reports that an idempotency key was already used for a different write to the same collection. It
	// wraps [ErrNotApplied].
	ErrKeyReused = fmt.Errorf("%w: the idempotency key was used for a different request", ErrNotApplied)

	// ErrResultDropped reports that a write was applied by an earlier attempt with the same idempotency key, and that the
	// collection has dropped its result to save memory. The write was not applied again.
	ErrResultDropped = errors.New("collections: an earlier attempt applied the write, and its result is no longer available")

	// ErrSequenceForgotten reports that a collection cannot tell whether it has accepted a sequence number, because the source
	// has had too many gaps since. An earlier write with that number may have been applied. This one was not, so the error wraps
	// [ErrNotApplied]. Retrying does not help.
	ErrSequenceForgotten = fmt.Errorf("%w: the collection no longer knows whether it has accepted this sequence number", ErrNotApplied)

	// ErrSequenceMissing reports that a collection lacks the previous write of [WithSequenceAfter], for example because it was
	// restored from a backup or created again. The producer should continue after LastSequence. The error wraps [ErrNotApplied].
	ErrSequenceMissing = fmt.Errorf("%w: the collection does not have the previous write of the source", ErrNotApplied)

	errTooManyKeys = fmt.Errorf("%w: the collection has recorded %d idempotency keys within %v",
		groups.ErrOverloaded, replica.MaxRecords, replica.MinRecordTTL)
	errTooManySources = fmt.Errorf("%w: the collection has reached its limit of %d sources; delete those whose producers have finished",
		ErrNotApplied, replica.MaxSources)
	errTooManyGaps = fmt.Errorf("%w: the collection tracks too many items of worker groups; delete the sources that are not in use", groups.ErrOverloaded)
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
// The first such write activates deduplication in the collection, permanently, and makes a queue managed. See
// docs/idempotency.md.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, writeIDKey{}, &writeID{mode: replica.ByKey, name: key})
}

// WithSequence returns a context with which a write or a transaction takes effect at most once, without a time limit.
// The collection accepts each sequence number of a source once, in any order. Use it for a producer that numbers its input,
// such as the lines of a file. The handler of [Cursor.Run] uses [WithBatch] instead, and workers use [LogJob.ExactlyOnce].
//
// A write whose number was already accepted has no effect, returns no error and sets Outcome.Duplicate. If that number is the
// source's highest, the write returns the first outcome. Otherwise only Version and Duplicate are meaningful. A write that
// fails with [ErrNotApplied] does not use up its number. A batch, such as PutAll, is atomic and limited to 1 MiB.
//
// The name of a source has 1 to [MaxIdempotencyKey] bytes. A collection keeps up to 65,536 sources, each until DeleteSource.
// Numbers may be skipped. The collection tracks a source's highest 4,096 gaps, and lower numbers fail with
// [ErrSequenceForgotten].
//
// WithSequence replaces any other identity in ctx, and activates deduplication like [WithIdempotencyKey].
func WithSequence(ctx context.Context, source string, sequence uint64) context.Context {
	return WithSequenceAfter(ctx, source, 0, sequence)
}

// WithSequenceAfter is like [WithSequence], but the write fails with [ErrSequenceMissing] unless the collection has accepted the
// number previous from the source. Zero means no condition. A sequential producer passes the number of its previous write, so
// that it leaves no gap if the collection loses its latest writes, and can always continue after LastSequence.
func WithSequenceAfter(ctx context.Context, source string, previous, sequence uint64) context.Context {
	return context.WithValue(ctx, writeIDKey{}, &writeID{mode: replica.BySource, name: source, sequence: sequence, after: previous})
}

// DetectDuplicate returns a context for one write, and a function that reports whether that write was a duplicate. It provides
// [Outcome].Duplicate for the writes that return no Outcome, such as Append and Tx.
func DetectDuplicate(ctx context.Context) (_ context.Context, duplicate func() bool) {
	detected := new(atomic.Bool)
	return context.WithValue(ctx, duplicateKey{}, detected), detected.Load
}

// duplicateKey is the context key of the *atomic.Bool of DetectDuplicate.
type duplicateKey struct{}

// noteDuplicate records that the command with o was a repetition. A slot is not the caller's identity, so it does not count.
func noteDuplicate(ctx context.Context, o *replica.Identity) {
	if detected, ok := ctx.Value(duplicateKey{}).(*atomic.Bool); ok && o != nil && o.Mode != replica.BySlot {
		detected.Store(true)
	}
}

// writeID is the identity that the caller has given to a write.
type writeID struct {
	mode     replica.IdentityMode
	name     string
	sequence uint64
	// after, item and batch are the fields of replica.Identity.
	after uint64
	item  *replica.ItemMark
	batch *replica.BatchMark
	// fingerprint replaces the digest of the request, unless it is nil; see package fingerprint.
	fingerprint *uint64
	// tentative sets replica.Identity.Tentative; see fingerprint.Tentative.
	tentative bool
}

// writeIDKey is the context key of a *writeID or a writeIDFunc.
type writeIDKey struct{}

// writeIDFunc determines the identity of a write when the write starts.
type writeIDFunc func(context.Context) (*writeID, error)

// writeIDOf returns the identity of the write that has the context ctx, or nil if it has none.
func writeIDOf(ctx context.Context) (id *writeID, err error) {
	switch v := ctx.Value(writeIDKey{}).(type) {
	case *writeID:
		id, err = v, v.checkName()
	case writeIDFunc:
		id, err = v(ctx)
	}
	if id == nil || err != nil {
		return nil, err
	}
	if hash, ok := fingerprint.From(ctx); ok {
		id = new(*id)
		id.fingerprint, id.tentative = &hash, fingerprint.IsTentative(ctx)
	}
	return id, nil
}

func (id *writeID) checkName() error {
	if len(id.name) > 0 && len(id.name) <= MaxIdempotencyKey {
		return nil
	}
	what := "an idempotency key"
	if id.mode == replica.BySource {
		what = "the name of a source"
	}
	return notApplied(fmt.Errorf("%s must have 1 to %d bytes, not %d", what, MaxIdempotencyKey, len(id.name)))
}

// maxStepSuffix limits what identity appends to the name of a source, in bytes.
const maxStepSuffix = 32

// identity returns the replica.Identity for a command of the write, or nil if id is nil. request describes the whole write, and
// step numbers its commands from zero.
func (id *writeID) identity(request *replica.Command, step uint64) *replica.Identity {
	if id == nil {
		return nil
	}
	o := &replica.Identity{Mode: id.mode, ID: replica.NewRecordID(id.mode, id.name, step), Sequence: id.sequence, Tentative: id.tentative, Batch: id.batch}
	switch {
	case id.mode == replica.BySource && step == 0:
		o.Name, o.After, o.Item = id.name, id.after, id.item
	case id.item != nil:
		o.Name, o.Item = fmt.Sprintf("%s\x00%d", id.name, step), id.item
	case id.mode != replica.ByKey:
	case id.fingerprint != nil:
		o.Digest = *id.fingerprint
	default:
		o.Digest = request.RequestDigest()
	}
	return o
}

// tentativeIdentity is like identity for the attempts of an Update of a key or, if key is nil, of a transaction.
func (id *writeID) tentativeIdentity(key *replica.Text) *replica.Identity {
	var request replica.Command
	if key != nil {
		request.If = []replica.Check{{Key: *key}}
	}
	o := id.identity(&request, 0)
	if o != nil {
		o.Tentative, o.Echo = true, key != nil
	}
	return o
}

// deduplicationError returns the error for a result that deduplication has produced, or nil if there is none.
func deduplicationError(res *replica.Result) error {
	switch res.Problem {
	case replica.KeyReused:
		return ErrKeyReused
	case replica.ResultDropped:
		return ErrResultDropped
	case replica.TooManyRecords:
		return errTooManyKeys
	case replica.TooManySources:
		return errTooManySources
	case replica.TooManyGaps:
		return errTooManyGaps
	case replica.Forgotten:
		return ErrSequenceForgotten
	case replica.Missing:
		return ErrSequenceMissing
	case replica.Overlap:
		return ErrBatchOverlap
	case replica.Reused:
		return errOffsetReused
	default:
		return nil
	}
}
