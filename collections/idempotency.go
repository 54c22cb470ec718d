package collections

import (
	"context"
	"errors"
	"fmt"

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

	errTooManyKeys = fmt.Errorf("%w: the collection has recorded %d idempotency keys within %v",
		groups.ErrOverloaded, replica.MaxRecords, replica.MinRecordTTL)
	errTooManySources = fmt.Errorf("%w: the collection has reached its limit of %d sources", ErrNotApplied, replica.MaxSources)
)

// WithIdempotencyKey returns a context with which a write takes effect at most once. If the write is repeated with the
// same key, on any handle of any node and also after restarts, it is not applied again and returns the first outcome.
// So it is safe to repeat a write after [ErrOutcomeUnknown]:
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
// The first such write activates deduplication in the collection, permanently, and makes a queue managed. It fails with
// groups.ErrNotKnownYet while a member runs an earlier or unknown release, and earlier releases cannot open the
// collection afterwards. See docs/idempotency.md.
func WithIdempotencyKey(ctx context.Context, key string) context.Context {
	return context.WithValue(ctx, writeIDKey{}, &writeID{mode: replica.OnceKey, name: key})
}

// WithSequence returns a context with which a write or a transaction takes effect at most once, without a time limit.
// The collection accepts each sequence number of a source once, in any order. Use it to process each item of a log or
// each line of a file exactly once, with the item's offset as the sequence number.
//
// A write whose number was already accepted has no effect and returns no error. If that number is the source's highest,
// the write returns the first outcome. Otherwise only Outcome.Version is meaningful. A write that fails with
// [ErrNotApplied] does not use up its number. A batch, such as PutAll, is atomic and limited to 1 MiB.
//
// The name of a source has 1 to [MaxIdempotencyKey] bytes, and a collection remembers up to 65,536 sources forever.
// Numbers may be skipped. The collection tracks a source's highest 4,096 gaps, and treats the numbers in lower gaps as
// accepted.
//
// WithSequence replaces an idempotency key in ctx, and activates deduplication like [WithIdempotencyKey].
func WithSequence(ctx context.Context, source string, sequence uint64) context.Context {
	return context.WithValue(ctx, writeIDKey{}, &writeID{mode: replica.OnceSource, name: source, sequence: sequence})
}

// writeID is the identity that the caller has given to a write.
type writeID struct {
	mode     replica.OnceMode
	name     string
	sequence uint64
	// fingerprint replaces the digest of the request, unless it is nil; see package fingerprint.
	fingerprint *uint64
	// tentative sets replica.Once.Tentative; see fingerprint.Tentative.
	tentative bool
}

// writeIDKey is the context key of a *writeID.
type writeIDKey struct{}

// writeIDOf returns the identity of the write that has the context ctx, or nil if it has none.
func writeIDOf(ctx context.Context) (*writeID, error) {
	id, _ := ctx.Value(writeIDKey{}).(*writeID)
	if id == nil {
		return nil, nil
	}
	if len(id.name) > 0 && len(id.name) <= MaxIdempotencyKey {
		if hash, ok := fingerprint.From(ctx); ok {
			id = &writeID{id.mode, id.name, id.sequence, &hash, fingerprint.IsTentative(ctx)}
		}
		return id, nil
	}
	what := "an idempotency key"
	if id.mode == replica.OnceSource {
		what = "the name of a source"
	}
	return nil, notApplied(fmt.Errorf("%s must have 1 to %d bytes, not %d", what, MaxIdempotencyKey, len(id.name)))
}

// once returns the replica.Once for a command of the write, or nil if id is nil. request describes the whole write, and
// step numbers its commands from zero.
func (id *writeID) once(request *replica.Command, step uint64) *replica.Once {
	if id == nil {
		return nil
	}
	o := &replica.Once{Mode: id.mode, ID: replica.NewOnceID(id.mode, id.name, step), Sequence: id.sequence, Tentative: id.tentative}
	switch {
	case id.mode != replica.OnceKey:
	case id.fingerprint != nil:
		o.Digest = *id.fingerprint
	default:
		o.Digest = request.RequestDigest()
	}
	return o
}

// tentativeOnce is like once for the attempts of an Update of a key or, if key is nil, of a transaction.
func (id *writeID) tentativeOnce(key *replica.Text) *replica.Once {
	var request replica.Command
	if key != nil {
		request.If = []replica.Check{{Key: *key}}
	}
	o := id.once(&request, 0)
	if o != nil {
		o.Tentative, o.Echo = true, key != nil
	}
	return o
}

// onceError returns the error for a result that deduplication has produced, or nil if there is none.
func onceError(res *replica.Result) error {
	switch res.Problem {
	case replica.KeyReused:
		return ErrKeyReused
	case replica.ResultDropped:
		return ErrResultDropped
	case replica.TooManyRecords:
		return errTooManyKeys
	case replica.TooManySources:
		return errTooManySources
	default:
		return nil
	}
}
