// Package clientopt holds the options and operations of the clients of collections that are not public.
//
// The type parameter O of its functions is collections.Option. They use it to reach the methods of the unexported type that an
// Option modifies, so that package collections exports nothing for them. Go infers the other type parameters.
package clientopt

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Passive returns an option for the clients of the command and of HTTP servers. At a local replica, such a client deduplicates a
// write only if the caller gives it an identity. A passive handle ignores options for other kinds and roles, because its opener passes
// the same options to all.
func Passive[O ~func(P) error, P interface{ SetPassive() }]() O {
	return func(options P) error {
		options.SetPassive()
		return nil
	}
}

// Gateway returns an option for a client that writes on behalf of unrelated callers. It does not report
// collections.ErrWritesLost, which would reach an arbitrary caller.
func Gateway[O ~func(P) error, P interface{ SetGateway() }]() O {
	return func(options P) error {
		options.SetGateway()
		return nil
	}
}

// NeedsReplica reports whether opts has an option that only a replica applies to the collection: Voter or Quota.
func NeedsReplica[O ~func(P) error, P interface{ NeedsReplica([]O) bool }](opts []O) bool {
	var options P
	return options.NeedsReplica(opts)
}

// CheckKind returns an error if one of the options is invalid, or does not apply to a kind of collection.
func CheckKind[O ~func(P) error, P interface {
	CheckKind(kind, name string, opts []O) error
}](kind, name string, opts []O) error {
	var options P
	return options.CheckKind(kind, name, opts)
}

type extendWaitKey struct{}

// WithExtendWait returns a context with which Cursor.ExtendLease waits for up to the given time, so that one write can extend
// the leases of several cursors.
func WithExtendWait(ctx context.Context, wait time.Duration) context.Context {
	return context.WithValue(ctx, extendWaitKey{}, wait)
}

// ExtendWait returns the time from [WithExtendWait], or zero.
func ExtendWait(ctx context.Context) time.Duration {
	wait, _ := ctx.Value(extendWaitKey{}).(time.Duration)
	return wait
}

type smallBatchKey struct{}

// WithSmallBatch returns a context with which an append of several items fails with groups.ErrTooLarge above 1 MiB. It is for
// callers that can split their batch, because a larger append excludes v0.14 from the log.
func WithSmallBatch(ctx context.Context) context.Context {
	return context.WithValue(ctx, smallBatchKey{}, true)
}

// SmallBatch reports whether ctx is from [WithSmallBatch].
func SmallBatch(ctx context.Context) bool { return ctx.Value(smallBatchKey{}) != nil }

type describedJSONKey struct{}

// WithDescribedJSON returns a context in which a declaration creates JSON values that have the names of Go fields, as in the export of
// a typed collection. Otherwise the values follow encoding/json.
func WithDescribedJSON(ctx context.Context) context.Context {
	return context.WithValue(ctx, describedJSONKey{}, true)
}

// DescribedJSON reports whether ctx is from [WithDescribedJSON].
func DescribedJSON(ctx context.Context) bool { return ctx.Value(describedJSONKey{}) != nil }

type evictionKey struct{}

// WithEviction returns a context that determines whether the pushes and imports of a queue evict entries if it is full. Otherwise they
// fail with collections.ErrQueueFull.
func WithEviction(ctx context.Context, evict bool) context.Context {
	return context.WithValue(ctx, evictionKey{}, evict)
}

// Evicts returns the choice from [WithEviction], or byDefault if ctx has none.
func Evicts(ctx context.Context, byDefault bool) bool {
	if evict, ok := ctx.Value(evictionKey{}).(bool); ok {
		return evict
	}
	return byDefault
}

// ErrConsumerDeleted reports that the cursor or the worker group of a running consumer no longer exists.
var ErrConsumerDeleted = errors.New("was deleted")

type existingKey struct{}

// WithExistingConsumer returns a context with which Cursor.AcquireLease, Workers.TakeLease and the batches of a worker group fail
// with [ErrConsumerDeleted] instead of creating the consumer.
func WithExistingConsumer(ctx context.Context) context.Context {
	return context.WithValue(ctx, existingKey{}, true)
}

// ExistingConsumer reports whether ctx is from [WithExistingConsumer].
func ExistingConsumer(ctx context.Context) bool { return ctx.Value(existingKey{}) != nil }

// Listing holds the parts of a paged listing's progress that the public methods do not take.
type Listing struct {
	// After is the offset after which Workers.FailedJobs starts.
	After uint64
	// PushedBy, unless it is zero, makes PriorityQueueClient.Page omit the jobs that were pushed after the page with this Resume.
	PushedBy uint64
	// ListCursor lets VecClient.Page follow the elements that have moved since the previous page. Page replaces it.
	ListCursor string
}

type listingKey struct{}

// WithListing returns a context whose calls continue a listing.
func WithListing(ctx context.Context, l *Listing) context.Context {
	return context.WithValue(ctx, listingKey{}, l)
}

// ListingOf returns the value from [WithListing], or a new Listing.
func ListingOf(ctx context.Context) *Listing {
	if l, ok := ctx.Value(listingKey{}).(*Listing); ok {
		return l
	}
	return new(Listing)
}

type ephemeralExportKey struct{}

// WithEphemeralExport returns a context with which an export includes ephemeral entries.
func WithEphemeralExport(ctx context.Context) context.Context {
	return context.WithValue(ctx, ephemeralExportKey{}, true)
}

// IsEphemeralExport reports whether ctx is from [WithEphemeralExport].
func IsEphemeralExport(ctx context.Context) bool { return ctx.Value(ephemeralExportKey{}) != nil }

// Values is the type of the values that [OpenTyped] declares.
type Values int

// The types are string, int64, float64 and any.
const (
	Strings Values = iota
	Integers
	Floats
	JSON
)

// OpenTyped opens a client that has string keys, int priorities and the given values, and only the methods that the clients of
// all kinds share. It declares these types without instantiating a generic client. kind is named as in collections.Status.
func OpenTyped[O ~func(P) error, P interface {
	OpenTyped(net *mosaik.Network, kind, name string, values Values, opts []O) (io.Closer, error)
}](net *mosaik.Network, kind, name string, values Values, opts []O) (io.Closer, error) {
	var options P
	return options.OpenTyped(net, kind, name, values, opts)
}

// ProgressTimer is the backend of a client.
type ProgressTimer interface {
	WithProgressTimeout(context.Context, time.Duration) (context.Context, context.CancelFunc)
}

// WithProgressTimeout returns a context that is canceled after d, or later if the client's quorum is too distant for d. The
// time during which the collection's data advances on a slow link does not count.
func WithProgressTimeout(ctx context.Context, client any, d time.Duration) (context.Context, context.CancelFunc) {
	return collectionadmin.Backend[ProgressTimer](client).WithProgressTimeout(ctx, d)
}

// QuorumObserver is the backend of a client.
type QuorumObserver interface {
	QuorumSilence() (_ time.Duration, known bool)
}

// QuorumSilence returns the result of grouphealth.QuorumSilence for the replica that a client uses. known is false if that
// replica is on another node.
func QuorumSilence(client any) (_ time.Duration, known bool) {
	return collectionadmin.Backend[QuorumObserver](client).QuorumSilence()
}

// Skipper is the backend of a client.
type Skipper interface {
	Skip(context.Context) (Outcome, error)
}

// Skip uses up the idempotency key of ctx for a write that has no effect, on a client with JSON values. If an earlier
// write with that key was applied, Skip returns its outcome instead.
func Skip(ctx context.Context, client any) (Outcome, error) {
	return collectionadmin.Backend[Skipper](client).Skip(ctx)
}

// Outcome is the result of [Skip].
type Outcome struct {
	// Applied reports whether an earlier write was applied. Value is then the JSON of the value that it replaced or removed.
	Applied bool
	Value   string
	Evicted bool
	// Version is the version of the first write with the key.
	Version uint64
}
