package replica

import (
	"math"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// All actions share the fields of Op, whose encoding is fixed. This table shows what At and With
// mean for each action:
//
//	action            At                        With
//	Declare           capacity
//	SetQuota          quota in bytes
//	SetCapacity       capacity
//	Configure         not zero: reset
//	SetPolicy         not zero: not a user's write
//	Grant             not zero: do not wait     token floor
//	list actions      index                     second index of a Swap
//	Push              1: import as a failed job
//	Claim             attempt limit             1: see SetOmittable
//	Complete, Extend                            claim token
//	Detach                                      claim token
//	Release           not zero: not an attempt  claim token
//	Fail              not zero: permanent       claim token
//	Enqueue           not zero: unique          window in nanoseconds
//	Tick                                        time of the tick
//	TickSchedule      revision of the schedule  time of the tick
//	Pause             not zero: pause
//	PauseSchedule     not zero: pause
//	PurgeJobs         JobState
//	FailedJobsOp                                latest failure time
//	PutEphemeral      owner                     token floor
//	RenewEntries      owner
//	ExtendEntry                                 fencing token
//	UpdateEntry                                 fencing token

// DeclareOp returns an operation that adds a writer's types to the schema. The first declaration also sets the
// capacity of a queue or a list; zero means unlimited.
func DeclareOp(t RowType, capacity uint64) Op {
	return Op{Act: Declare, Key: Text(t.Key), To: Text(t.Priority), Value: Text(t.Value), At: capacity}
}

// SetQuotaOp returns an operation that sets the quota in bytes. Zero removes the quota.
func SetQuotaOp(bytes int64) Op { return Op{Act: SetQuota, At: uint64(bytes)} }

// ConfigureOp returns the first operation of a command that changes the configuration. The command fails with
// [Duplicate] if the source of its Identity has already used a higher sequence number, so a delayed command cannot undo a
// later one. With reset, the operation returns the collection to its initial state, except for the schema and the limits.
func ConfigureOp(reset bool) Op {
	if reset {
		return Op{Act: Configure, At: 1}
	}
	return Op{Act: Configure}
}

// SetCapacityOp returns an operation that sets the capacity of a queue or a list; zero means unlimited. A longer list
// loses its first elements. A longer queue keeps its rows, and does not grow.
func SetCapacityOp(capacity uint64) Op { return Op{Act: SetCapacity, At: capacity} }

// GrantOp returns an operation that grants a lock if it is free. The lock's row then holds a new fencing token followed
// by holder, and expires after the lease.
//
// tokenFloor and wait apply only to a command with a Turn. The new token is higher than tokenFloor. If wait is set and
// the lock cannot be granted, the caller enters the wait queue.
func GrantOp(holder Text, lease time.Duration, tokenFloor uint64, wait bool) Op {
	op := Op{Act: Grant, Value: holder, TTL: int64(lease), With: tokenFloor}
	if !wait {
		op.At = 1
	}
	return op
}

// ListOp returns an Insert, Replace, Remove or Truncate. For Truncate, index is the new length.
func ListOp(act Action, index uint64, value Text) Op { return Op{Act: act, At: index, Value: value} }

// SwapOp returns an operation that exchanges two elements of a list.
func SwapOp(i, j uint64) Op { return Op{Act: Swap, At: i, With: j} }

// ClaimOp returns an operation that assigns the next ready job to a worker for the duration of the lease. The job fails
// if it is not completed within maxAttempts claims; zero means no limit.
func ClaimOp(worker string, lease time.Duration, maxAttempts uint64) Op {
	return Op{Act: Claim, To: Text(worker), At: maxAttempts, TTL: int64(lease)}
}

// SetOmittable lets a member omit a Claim whose job would make its response too large. Replicas ignore the mark.
func (o *Op) SetOmittable() { o.With = 1 }

// IsOmittable reports whether a Claim has the mark of SetOmittable.
func (o *Op) IsOmittable() bool { return o.With == 1 }

// JobRef identifies one claim of a job. Operations on it have no effect once the job has been released or claimed again.
type JobRef struct {
	Key   string
	Token uint64 // see Job.Token
}

// CompleteOp returns an operation that removes a claimed job from the queue.
func CompleteOp(j JobRef) Op { return Op{Act: Complete, Key: Text(j.Key), With: j.Token} }

// CompleteWithResultOp is like CompleteOp, and also sets the [CompletedJob.Result]. It needs no Format, because only a queue of
// Format6 can keep results, and the replicas of all releases otherwise ignore the result.
func CompleteWithResultOp(j JobRef, result string) Op {
	op := CompleteOp(j)
	op.Value = Text(result)
	return op
}

// ExtendOp returns an operation that makes the lease of a job expire after the given duration.
func ExtendOp(j JobRef, lease time.Duration) Op {
	return Op{Act: Extend, Key: Text(j.Key), With: j.Token, TTL: int64(lease)}
}

// ReleaseOp returns an operation that makes a claimed job ready after a delay, or failed if it has used all attempts.
func ReleaseOp(j JobRef, delay time.Duration) Op {
	return Op{Act: Release, Key: Text(j.Key), With: j.Token, TTL: int64(delay)}
}

// ReleaseUntriedOp is like ReleaseOp, but the claim does not count as an attempt.
func ReleaseUntriedOp(j JobRef, delay time.Duration) Op {
	op := ReleaseOp(j, delay)
	op.At = 1
	return op
}

// DetachOp is like ExtendOp, and also stores the [Job.Proof].
func DetachOp(j JobRef, lease time.Duration, proof string) Op {
	return Op{Act: Detach, Key: Text(j.Key), With: j.Token, TTL: int64(lease), Value: Text(proof)}
}

// FailOp returns an operation that records a failed attempt. The job is retried according to the queue's policy, unless
// the failure is permanent.
func FailOp(j JobRef, message string, permanent bool) Op {
	op := Op{Act: Fail, Key: Text(j.Key), With: j.Token, Value: Text(message)}
	if permanent {
		op.At = 1
	}
	return op
}

// EnqueueOp turns a Push or a Schedule into an Enqueue, which never evicts a row: its whole command fails with
// [QueueFull] instead. A unique Enqueue does nothing if its key is live, or was completed within window.
func EnqueueOp(push Op, unique bool, window time.Duration) Op {
	push.Act = Enqueue
	if unique {
		push.At, push.With = 1, uint64(window)
	}
	return push
}

// SetPolicyOp returns an operation that replaces the policy of a queue.
func SetPolicyOp(p Policy) Op {
	op := Op{Act: SetPolicy, Value: Text(wirefmt.Append(nil, &p))}
	if p.Results != (ResultPolicy{}) {
		op.To = Text(wirefmt.Append(nil, &p.Results))
	}
	return op
}

// FailedJobsOp returns a RetryFailed or a PurgeFailed. It applies to the oldest [FailedBatchSize] jobs that failed at or
// before a time in Unix nanoseconds.
func FailedJobsOp(act Action, failedBy int64) Op { return Op{Act: act, With: uint64(failedBy)} }

// TickOp returns an operation that records a tick of a periodic schedule, given in Unix nanoseconds. Its whole command
// fails with [CheckFailed] unless the schedule is registered and the tick is due and later than its last tick.
func TickOp(name string, tick int64) Op { return Op{Act: Tick, Key: Text(name), With: uint64(tick)} }

// PutBackCommand returns a command that adds the element which a Remove, a PopMin or a PopMax has removed. typ is the [Command.Type]
// of the element. In a queue, the command neither replaces nor evicts a row, and may exceed the capacity.
func PutBackCommand(typ uint64, removal Op, removed *Result) Command {
	if removal.Act == Remove {
		return NewCommand(typ, ListOp(Insert, removal.Index(), Text(removed.Value.Data)))
	}
	c := NewCommand(typ, Op{Act: Enqueue, Key: Text(removed.Key), To: Text(removed.Priority), Value: Text(removed.Value.Data)})
	c.If = []Check{{Key: Text(removed.Key)}}
	c.Since = 1<<markShift - 1 // always holds, and makes Queue.precheck skip the command
	return c
}

// Index returns the index of an operation on a list.
func (o *Op) Index() uint64 { return o.At }

// ClaimToken returns the token of an operation on a claimed job.
func (o *Op) ClaimToken() uint64 { return o.With }

// MayRemove reports whether an operation on a queue may replace or remove the taken row with a key, other than by
// settling it.
func (o *Op) MayRemove(key string) bool {
	replaces := o.Act == Push || o.Act == Schedule || (o.Act == Enqueue && o.At == 0)
	return o.Act == Clear || o.Act == DeleteRange || ((replaces || o.Act == Delete) && string(o.Key) == key)
}

// PreventEviction replaces each Push and Schedule with an Enqueue, except for the imports of failed jobs, which evict nothing. It does
// not modify the previous c.Do.
func (c *Command) PreventEviction() {
	c.Do = slices.Clone(c.Do)
	for i, op := range c.Do {
		if op.Act == Schedule || (op.Act == Push && !op.MarkedFailed()) {
			c.Do[i] = EnqueueOp(op, false, 0)
			c.V3, c.Managed = true, true
		}
	}
}

// MarkFailed marks a Push whose row should be a failed job. Replicas ignore the mark, so the member must call
// [Command.TranslateFailed].
func (o *Op) MarkFailed() { o.At = 1 }

// MarkedFailed reports whether the operation is a Push on which MarkFailed was called.
func (o *Op) MarkedFailed() bool { return o.Act == Push && o.At == 1 }

// TranslateFailed replaces each Push that is MarkedFailed with a Push at [TopPriority], which creates a failed job, and a
// SetPriority. It does not modify the previous c.Do.
func (c *Command) TranslateFailed() {
	if !slices.ContainsFunc(c.Do, func(op Op) bool { return op.MarkedFailed() }) {
		return
	}
	var ops []Op
	for _, op := range c.Do {
		if op.MarkedFailed() {
			ops = append(ops, Op{Act: Push, Key: op.Key, To: TopPriority, Value: op.Value})
			op = Op{Act: SetPriority, Key: op.Key, To: op.To}
		}
		ops = append(ops, op)
	}
	c.Do = ops
}

// tokenFloor and waits return the arguments of GrantOp.
func (o *Op) tokenFloor() uint64 { return o.With }
func (o *Op) waits() bool        { return o.At == 0 }

// operation is an Op with plain strings. Its methods return the arguments of the constructors above.
type operation struct {
	act            Action
	key, to, value string
	at, with       uint64
	ttl            int64
}

func (o *Op) plain() operation {
	return operation{o.Act, string(o.Key), string(o.To), string(o.Value), o.At, o.With, o.TTL}
}

func (o *operation) rowType() RowType    { return RowType{o.key, o.to, o.value} }
func (o *operation) capacity() uint64    { return o.at }
func (o *operation) quota() int64        { return int64(min(o.at, math.MaxInt64)) }
func (o *operation) index() uint64       { return o.at }
func (o *operation) otherIndex() uint64  { return o.with }
func (o *operation) priority() string    { return o.to }
func (o *operation) worker() string      { return o.to }
func (o *operation) maxAttempts() uint64 { return o.at }
func (o *operation) claim() JobRef       { return JobRef{o.key, o.with} }
func (o *operation) permanent() bool     { return o.at != 0 }
func (o *operation) unique() bool        { return o.at != 0 }
func (o *operation) uniqueFor() int64    { return int64(min(o.with, math.MaxInt64)) }
func (o *operation) instant() int64      { return int64(min(o.with, math.MaxInt64)) }
func (o *operation) untried() bool       { return o.at != 0 }
func (o *operation) resets() bool        { return o.at != 0 }

func (o *operation) owner() uint64 { return o.at }
func (o *operation) token() uint64 { return o.with }
func (o *operation) proof() string { return o.to }

func (o *operation) pauses() bool         { return o.at != 0 }
func (o *operation) state() uint64        { return o.at }
func (o *operation) revision() uint64     { return o.at }
func (o *operation) resultPolicy() string { return o.to }
