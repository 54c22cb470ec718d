package replica

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// The actions on logs. The numbers are stored in logs and must not change. The constructors below are the only place that
// knows which fields of Op they use.
//
// The jobs of a worker group use the actions of managed queues, with a [JobKey]: Complete, Extend, Release, Fail, Detach and
// Retry. SetPolicy, RetryFailed and PurgeFailed take the JobKey of offset zero.
const (
	Append        Action = 64
	SetRetention  Action = 65
	AcquireCursor Action = 66
	CommitCursor  Action = 67
	ReleaseCursor Action = 68
	SeekCursor    Action = 69
	DeleteCursor  Action = 70 // Key: the name
	OpenWorkers   Action = 71
	ClaimItems    Action = 72
	SeekWorkers   Action = 73
	DeleteWorkers Action = 74 // Key: the name

	// The following actions need Format6.
	AppendIf      Action = 75
	Trim          Action = 76
	RewritePart   Action = 77
	SetKeepUnread Action = 78
)

func (a Action) needsLogFormat6() bool { return a >= AppendIf && a <= SetKeepUnread }

const (
	// MaxConsumers limits the number of cursors of a log, and separately the number of its worker groups.
	MaxConsumers = 1024
	// MaxNameSize limits the names of cursors, worker groups and fields, in bytes.
	MaxNameSize = 256
	// MaxClaims limits the number of leases in a [ClaimRequest], and MaxAdmitted the number of its keys.
	MaxClaims   = 256
	MaxAdmitted = 4096
)

// AppendOp returns an operation that appends items, which must be the output of [AppendItem]. Its result has the first
// offset in [Result.Offset] and the number of items in Count, or the problem [LogFull].
func AppendOp(items, trace Text) Op { return Op{Act: Append, Key: trace, Value: items} }

// AppendIfOp is like AppendOp if the log ends at the offset next. Otherwise its result has the problem [WrongOffset], and the
// log's next offset in [Result.Offset].
func AppendIfOp(next uint64, items, trace Text) Op {
	return Op{Act: AppendIf, Key: trace, Value: items, At: next}
}

// TrimOp returns an operation that removes the items before an offset, which was resolved in a history; see [History.Number]. Its
// result has the problem [CheckFailed] if the log has another history.
func TrimOp(before, history uint64) Op { return Op{Act: Trim, At: before, With: history} }

// rewritePartOp returns an operation that moves the last records of the oldest part, which has a key, to a new part. previousTime
// is the time of the item before these records.
func rewritePartOp(key, history uint64, previousTime int64, records Records) Op {
	return Op{Act: RewritePart, Value: Text(records), At: key, With: history, TTL: previousTime}
}

func (o *operation) previousTime() int64 { return max(o.ttl, 0) }

// SetKeepUnreadOp returns an operation that sets [LogView.KeepUnread]. Unless override is set, it leaves a value that was set before.
func SetKeepUnreadOp(keep, override bool) Op {
	op := Op{Act: SetKeepUnread}
	if keep {
		op.At = 1
	}
	if override {
		op.TTL = 1
	}
	return op
}

func (o *operation) keepUnread() (keep, override bool) { return o.at != 0, o.ttl != 0 }

// SetRetentionOp returns an operation that sets the limits of a log. Zero removes a limit, and -1 leaves it unchanged.
// Unless override is set, the operation also leaves the limits that were set before.
func SetRetentionOp(bytes int64, age time.Duration, override bool) Op {
	op := Op{Act: SetRetention, At: uint64(bytes) + 1, With: uint64(age) + 1}
	if override {
		op.TTL = 1
	}
	return op
}

func (o *operation) retention() (bytes int64, age time.Duration, override bool) {
	return int64(o.at - 1), time.Duration(o.with - 1), o.ttl != 0
}

// CursorRef identifies one reader of a cursor. Operations with it fail with [ClaimLost] once the reader is fenced.
type CursorRef struct {
	Name string
	// Proof is a hash of the reader's secret. It is empty for a commit by a caller that is not a reader.
	Proof string
	// History is the history in which the reader acquired the cursor; see [History.Of].
	History uint64
}

// AcquireCursorOp returns an operation that makes a caller the reader of a cursor, unless another reader's lease is still
// running. A new cursor starts at the offset start. The result has a [Result.Offset] and a [Result.CursorHistory],
// and counts a new cursor in Added. It has the problem [TooManyConsumers] if the log has no room for a new cursor.
func AcquireCursorOp(c CursorRef, reader string, lease time.Duration, start uint64) Op {
	return Op{Act: AcquireCursor, Key: Text(c.Name), Value: Text(c.Proof), To: Text(reader), At: start, TTL: int64(lease)}
}

// CommitCursorOp returns an operation that advances a cursor beyond an offset, which may be zero, and renews the reader's
// lease. A lease of zero keeps the previous duration. The result has the problem [CheckFailed] if no item has the offset yet.
func CommitCursorOp(c CursorRef, offset uint64, lease time.Duration) Op {
	return Op{Act: CommitCursor, Key: Text(c.Name), Value: Text(c.Proof), At: offset, With: c.History, TTL: int64(lease)}
}

// ReleaseCursorOp returns an operation that ends a reader's lease. The reader can still commit until another one takes over.
func ReleaseCursorOp(c CursorRef) Op {
	return Op{Act: ReleaseCursor, Key: Text(c.Name), Value: Text(c.Proof)}
}

// SeekOp returns a SeekCursor or a SeekWorkers. The offset identifies the next item to deliver. estimated reports that it is only a
// lower bound, which takes effect from Format5 on.
func SeekOp(act Action, name string, offset uint64, estimated bool) Op {
	op := Op{Act: act, Key: Text(name), At: offset}
	if estimated {
		op.With = 1
	}
	return op
}

func (o *operation) estimated() bool { return o.with != 0 }

// Estimated reports that the offset of an AcquireCursor is a lower bound, or that the loss of a ClaimItems is an upper bound.
func (r *Result) Estimated() bool { return r.flag }

// Offset returns the offset in the result of an Append, an AppendIf or an AcquireCursor.
func (r *Result) Offset() uint64 { return r.Token }

// CursorHistory returns the [CursorRef.History] in the result of an AcquireCursor.
func (r *Result) CursorHistory() uint64 { return r.Turn }

func (r *Result) setEstimated(estimated bool)     { r.flag = estimated }
func (r *Result) setOffset(offset uint64)         { r.Token = offset }
func (r *Result) setCursorHistory(history uint64) { r.Turn = history }

// OpenWorkersOp returns an operation that creates a worker group at the offset start, unless it exists. The result has the
// group's [Workers.OrderBy] in Key and counts a new group in Added. It has the problem [TooManyConsumers] if the log has no room for
// a new group.
func OpenWorkersOp(name, orderBy string, start uint64) Op {
	return Op{Act: OpenWorkers, Key: Text(name), To: Text(orderBy), At: start}
}

// StoppingKeys returns an OpenWorkers that also sets [Workers.StopsKeys] if the group has the operation's order. Its result has the
// problem [CheckFailed] if the keys of existing dead letters have already continued.
func StoppingKeys(open Op) Op {
	open.With = 1
	return open
}

func (o *operation) stopsKeys() bool { return o.with != 0 }
func (o *operation) offset() uint64  { return o.at }
func (o *operation) history() uint64 { return o.with }

// inHistory reports whether the current command was logged in a history. A merge proposes commands again in another history,
// where their offsets refer to other items.
func (r *Replica) inHistory(history uint64) bool {
	own := r.history.Of(r.applied.Version)
	return own == 0 || history == 0 || own == history
}

// JobKey returns the key of the job for an item in a worker group.
func JobKey(group string, offset uint64) string {
	return string(binary.BigEndian.AppendUint64(nil, offset)) + group
}

// SplitJobKey returns the parts of a JobKey. Both are zero if the key is malformed.
func SplitJobKey(key string) (group string, offset uint64) {
	if len(key) < 8 {
		return "", 0
	}
	return key[8:], binary.BigEndian.Uint64([]byte(key[:8]))
}

// Lookahead is what a member has read from the log's parts on behalf of a claim, because Apply cannot read them.
type Lookahead struct {
	// History is the member's history; see [History.Number].
	History uint64
	// Floor is an offset below which all items are trimmed or expired.
	Floor uint64
	// Keys holds the hashes of the keys of consecutive items, starting at the offset From. OrderBy is the field that they
	// were computed from.
	OrderBy string
	From    uint64
	Keys    []uint64
}

// Fields implements [wirefmt.Message].
func (a *Lookahead) Fields(c *wirefmt.Coder) {
	c.Fixed64(&a.History)
	wirefmt.Uint(c, &a.Floor)
	c.Text(&a.OrderBy, MaxNameSize)
	wirefmt.Uint(c, &a.From)
	wirefmt.List(c, &a.Keys, MaxAdmitted, 8, func(k *uint64, c *wirefmt.Coder) { c.Fixed64(k) })
}

// ClaimRequest asks a worker group for up to one job per lease.
type ClaimRequest struct {
	Lookahead
	Leases []time.Duration
	// MaxAttempts applies unless the group's policy has a limit. Zero selects [DefaultMaxAttempts].
	MaxAttempts uint64
	// Fresh marks the first claim after its sender has created the group at the oldest item. Items that were trimmed in
	// between do not count as lost.
	Fresh bool
}

// Fields implements [wirefmt.Message].
func (q *ClaimRequest) Fields(c *wirefmt.Coder) {
	q.Lookahead.Fields(c)
	wirefmt.List(c, &q.Leases, MaxClaims, 1, func(d *time.Duration, c *wirefmt.Coder) { wirefmt.Int(c, d, math.MaxInt64) })
	wirefmt.Uint(c, &q.MaxAttempts)
	c.Bool(&q.Fresh)
}

// ClaimItemsOp returns an operation that claims jobs of a worker group. Its result has the encoded [Claims] in Key, and the
// token of the last claim in Token. It has the problem [CheckFailed] if the group does not exist.
func ClaimItemsOp(group, worker string, q *ClaimRequest) Op {
	return Op{Act: ClaimItems, Key: Text(group), To: Text(worker), Value: Text(wirefmt.Append(nil, q))}
}

// Claims is the result of a ClaimItems.
type Claims struct {
	// Jobs has one element for each of the first leases of the request.
	Jobs []ItemClaim
	// Lost is the number of items that the group has lost to retention since the last result that reported a loss. If it is
	// not zero, Jobs is empty, and Oldest is the offset of the oldest retained item.
	Lost, Oldest uint64
	// More reports whether a further claim would get a job without a new [Lookahead].
	More bool
}

// ItemClaim is the claim of one item.
type ItemClaim struct{ Offset, Token, Attempt uint64 }

// Fields implements [wirefmt.Message].
func (r *Claims) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, &r.Jobs, MaxClaims, 3, func(j *ItemClaim, c *wirefmt.Coder) {
		wirefmt.Uint(c, &j.Offset)
		wirefmt.Uint(c, &j.Token)
		wirefmt.Uint(c, &j.Attempt)
	})
	wirefmt.Uint(c, &r.Lost)
	wirefmt.Uint(c, &r.Oldest)
	c.Bool(&r.More)
}
