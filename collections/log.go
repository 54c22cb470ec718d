package collections

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/traced"
	"github.com/mosaik-go/mosaik/groups"
)

// Log is a replica of an append-only sequence of items. Each item has an offset, and stays readable until retention removes
// it; see [KeepBytes] and [KeepFor]. With a store, the items are on disk and may be far larger than memory. Without a store,
// they are in memory. A [LogClient] has the same operations without a replica.
//
// Read and Tail keep no state in the log. A [Cursor] stores the position of one reader, and [Workers] share the items among
// many processes. All methods are safe for concurrent use. docs/guide/log.md describes the guarantees.
type Log[T any] struct {
	logOps[T]
	replica *handle
}

// NewLog opens the log with this name, and keeps a replica of it on this node. It does not wait for other nodes.
func NewLog[T any](net *mosaik.Network, name string, opts ...Option) (*Log[T], error) {
	log, h, err := openLog(net, name, typePairOf[empty, T]{}, opts)
	if err != nil {
		return nil, err
	}
	return &Log[T]{logOps[T]{log}, h}, nil
}

// LogDef is the declaration of a [Log].
type LogDef[T any] struct{ definition }

// DefineLog declares a [Log]; see [DefineMap].
func DefineLog[T any](name string, opts ...Option) LogDef[T] {
	return LogDef[T]{define(name, opts)}
}

// Writer is [NewLog].
func (d LogDef[T]) Writer(net *mosaik.Network) (*Log[T], error) {
	return NewLog[T](net, d.name, d.opts...)
}

// Len returns the number of retained items in the local replica.
func (l *Log[T]) Len() int { return l.replica.Len() }

// Version returns the version of the local replica. Versions count writes of all kinds, so they differ from offsets.
func (l *Log[T]) Version() Version { return l.replica.Version() }

// Strong waits until this node has applied every write that was committed before the call; see [MapReader.Strong].
func (l *Log[T]) Strong(ctx context.Context) error { return l.replica.Strong(ctx) }

// When returns methods that wait for conditions of the log.
func (l *Log[T]) When() *When { return l.replica.When() }

// Status returns the state of the log on this node.
func (l *Log[T]) Status() Status { return l.replica.Status() }

// Backup writes the log to w with its items, cursors, worker groups and sources; see [MapReader.Backup].
func (l *Log[T]) Backup(ctx context.Context, w io.Writer) (Version, error) {
	return l.replica.Backup(ctx, w)
}

// RecoveryPlan returns what Recover would do; see [Map.RecoveryPlan].
func (l *Log[T]) RecoveryPlan(ctx context.Context) (groups.Plan, error) {
	return l.replica.RecoveryPlan(ctx)
}

// Recover resumes the log after a permanent quorum loss; see [Map.Recover]. New items get the offsets of any items that only
// the missing nodes had. A reader that has seen such an item receives [ErrHistoryChanged].
func (l *Log[T]) Recover(ctx context.Context, p groups.Plan) error { return l.replica.Recover(ctx, p) }

// Merge merges the log with a conflicting history; see [Map.Merge]. The items of the losing history get new offsets.
func (l *Log[T]) Merge(ctx context.Context, history string, opts ...groups.MergeOption) error {
	return l.replica.Merge(ctx, history, opts...)
}

// RemoveMember removes a node that will not return; see [Map.RemoveMember].
func (l *Log[T]) RemoveMember(ctx context.Context, peer mosaik.PeerID) error {
	return l.replica.RemoveMember(ctx, peer)
}

// logOps provides the methods of [Log] and [LogClient] that depend on the type of the items.
type logOps[T any] struct{ *logHandle }

// Append appends the items atomically, at consecutive offsets, and returns once a quorum has stored them. Members with a store
// sync them to disk first. The encoded items may total [MaxAppendBytes]; a larger call fails with groups.ErrTooLarge. Without
// items, Last is First-1.
//
// The error wraps [ErrNotApplied] or [ErrOutcomeUnknown]. To repeat an append safely, use AppendFrom or [WithIdempotencyKey]. See
// also [ErrLogFull].
func (l logOps[T]) Append(ctx context.Context, items ...T) (Span, error) {
	span, err := l.store.Append(ctx, len(items), func(i int) any { return &items[i] })
	return Span(span), err
}

// AppendFrom is like Append, but the log accepts each sequence number of a source only once, without a time limit; see
// [WithSequence]. A repetition appends nothing and returns no error. It returns the original span if the number is the
// source's highest, and the zero Span otherwise. [DetectDuplicate] tells a repetition from the first call.
func (l logOps[T]) AppendFrom(ctx context.Context, source string, sequence uint64, items ...T) (Span, error) {
	return l.Append(WithSequence(ctx, source, sequence), items...)
}

// AppendIf is like Append if the first item gets the offset next, which is 1 in a new log. Otherwise it appends nothing, and
// returns false with an empty span whose First is the log's next offset.
//
// A repetition of a successful call also returns false, unless it has an idempotency key or a sequence number. It then returns
// true and the span that Append would. A call that returns false does not use up its key or number.
func (l logOps[T]) AppendIf(ctx context.Context, next uint64, items ...T) (Span, bool, error) {
	span, ok, err := l.store.AppendIf(ctx, next, len(items), func(i int) any { return &items[i] })
	return Span(span), ok, err
}

// Read returns the items from one position up to another, in order. It resolves both positions when the loop starts, and ends
// early if the log ends before to. It returns nothing if from is not before to. Positions are linearizable, so a Read to [Next]
// includes every item that was acknowledged before the loop. With [WithStaleReads], Read instead uses the items that the replica
// has, and needs no quorum.
//
// After [ErrTrimmed] or [ErrUndecodable], the loop may continue with the following items. The item that accompanies such an
// error has the offset of the last skipped item, and no value. Any other error ends the sequence, including the cause of a
// done context.
func (l logOps[T]) Read(ctx context.Context, from, to Position) iter.Seq2[Item[T], error] {
	return itemsOf[T](func(yield eventlog.ItemFunc) { l.store.Read(ctx, from.at, to.at, yield) })
}

// Tail is like Read without an end: it waits for further items until ctx is done or the handle is closed. It also waits while
// the log is offline, and continues without gaps or repetitions.
//
// Tail resolves from when the loop starts. To fix the position of [Next] earlier, call Resolve.
func (l logOps[T]) Tail(ctx context.Context, from Position) iter.Seq2[Item[T], error] {
	return itemsOf[T](func(yield eventlog.ItemFunc) { l.store.Tail(ctx, from.at, yield) })
}

// itemsOf decodes the items that scan delivers.
//
//go:noinline
func itemsOf[T any](scan func(eventlog.ItemFunc)) iter.Seq2[Item[T], error] {
	return func(yield func(Item[T], error) bool) {
		var item Item[T]
		scan(func(raw *eventlog.RawItem, err error) bool {
			err = itemOf(raw, err, &item)
			return yield(item, err)
		})
	}
}

// logHandle provides the methods of [Log] and [LogClient] that do not depend on the type of the items.
type logHandle struct {
	baseHandle
	store eventlog.Handle
}

// Resolve resolves a position like Read. It returns a position that no longer moves, like [Item.Resume], and the offset of the
// item that follows it.
//
//go:noinline
func (l *logHandle) Resolve(ctx context.Context, p Position) (Position, uint64, error) {
	at, offset, err := l.store.Resolve(ctx, p.at)
	return Position{at}, offset, err
}

// Info returns the extent and the retention of the log, and the progress of its cursors and worker groups. The read is
// linearizable, unless ctx is from [WithStaleReads].
//
//go:noinline
func (l *logHandle) Info(ctx context.Context) (LogInfo, error) {
	info, err := l.store.Info(ctx)
	return publicLogInfo(info), err
}

// SetRetention changes the limits of the log. It accepts [KeepBytes], [KeepFor], [KeepUnread] and [DiscardUnread], and leaves
// a setting that is not given unchanged. Items beyond the new limits are removed immediately. A changed setting takes precedence
// over the options of handles that open later.
//
//go:noinline
func (l *logHandle) SetRetention(ctx context.Context, limits ...Option) error {
	o, err := parseOptions(l.store.Name(), limits)
	if err == nil {
		err = o.checkOnlyRetention()
	}
	if err == nil && o.Retention == (engine.RetentionOptions{}) {
		err = errors.New("SetRetention needs KeepBytes or KeepFor, or KeepUnread or DiscardUnread")
	}
	if err != nil {
		return fault.NotApplied(err)
	}
	return l.store.SetRetention(ctx, o.Retention)
}

// Trim permanently removes the items before a position, such as [AtOffset], [AtTime] or [Next]. It also removes unread items and
// the values of dead letters, even with [KeepUnread]. Consumers that have not processed them receive [ErrTrimmed], but a worker
// can still complete a job that it holds. Offsets and the sequence numbers of sources continue.
//
// Trim rejects an offset beyond the end of the log.
//
//go:noinline
func (l *logHandle) Trim(ctx context.Context, before Position) error {
	return l.store.Trim(ctx, before.at)
}

// Close closes the handle; see [MapReader.Close]. It releases the cursors and jobs that the handle holds, so that other processes
// take over immediately. Running reads deliver the items that they have fetched, and then end with [ErrClosed].
//
//go:noinline
func (l *logHandle) Close() error { return l.store.Close() }

// LogClient uses a [Log] without keeping a replica or becoming a member. It sends its operations to a member, and moves to
// another member if that one fails. If its own node has the log open, it uses that replica. All methods are safe for concurrent
// use.
type LogClient[T any] struct {
	logOps[T]
	client *clientHandle
}

// NewLogClient returns a client of the log with this name. It does not wait for other nodes; see [NewMapClient].
func NewLogClient[T any](net *mosaik.Network, name string, opts ...Option) (*LogClient[T], error) {
	log, h, err := openLogClient(net, name, typePairOf[empty, T]{}, opts)
	if err != nil {
		return nil, err
	}
	return &LogClient[T]{logOps[T]{log}, h}, nil
}

// Client is [NewLogClient].
func (d LogDef[T]) Client(net *mosaik.Network) (*LogClient[T], error) {
	return NewLogClient[T](net, d.name, d.opts...)
}

func openLogClient(net *mosaik.Network, name string, pair coding.Pair, opts []Option) (*logHandle, *clientHandle, error) {
	cl, o, err := connect(net, engine.KindLog, name, pair, nil, opts)
	if err != nil {
		return nil, nil, err
	}
	claims := jobqueue.NewClientClaims(cl, o)
	h := clientHandleOf(cl, claims)
	return &logHandle{h.baseHandle, traced.Log(cl.Collection, eventlog.New(claims.Claimer, cl, o, newTrimmedError))}, h, nil
}

// Len returns the number of retained items.
func (l *LogClient[T]) Len(ctx context.Context) (int, error) { return l.client.Len(ctx) }

// Status returns the state of the log at the client's member; see [MapClient.Status].
func (l *LogClient[T]) Status(ctx context.Context) (Status, error) { return l.client.Status(ctx) }

// Declare declares the type of the items now, instead of with the first append; see [MapClient.Declare].
func (l *LogClient[T]) Declare(ctx context.Context) error { return l.client.Declare(ctx) }

// Connection returns the state of the client's connection. It does not wait.
func (l *LogClient[T]) Connection() Connection { return l.client.Connection() }

// When returns methods that wait for conditions of the client.
func (l *LogClient[T]) When() *ClientWhen { return l.client.When() }

// MaxAppendBytes limits the encoded items of one append to a [Log]. Each item also counts 1 to 4 bytes for its length.
const MaxAppendBytes = groups.MaxCallBytes - 4096

const _ = uint(eventlog.MaxAppendBytes-MaxAppendBytes) + uint(MaxAppendBytes-eventlog.MaxAppendBytes) // the limits must be equal

// openLog opens a replica of a log.
func openLog(net *mosaik.Network, name string, pair coding.Pair, opts []Option) (*logHandle, *handle, error) {
	m, o, err := openReplica(net, engine.KindLog, name, false, pair, nil, opts)
	if err != nil {
		return nil, nil, err
	}
	h := tracedHandle(m)
	return &logHandle{h.baseHandle, traced.Log(m.Base(), eventlog.NewOnMember(m.NewClaimer(o), m, o, newTrimmedError))}, h, nil
}
