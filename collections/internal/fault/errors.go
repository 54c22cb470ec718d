// Package fault holds the errors that the packages of collections share, and the functions that classify them. Each error of a
// write says whether the write was not applied or has an unknown outcome.
//
// Its tests are in package collections.
package fault

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
)

// Package collections exports and documents the following errors.
var (
	ErrAlreadyFinished   = fmt.Errorf("%w: the job or item was finished before, and the outcomes of its steps are gone", groups.ErrNotApplied)
	ErrBatchOverlap      = fmt.Errorf("%w: the collection has accepted only a part of the batch; split it", groups.ErrNotApplied)
	ErrDeadLetter        = errors.New("a unique job has the key of a dead letter")
	ErrHistoryChanged    = errors.New("collections: the log has another history than the reader has seen")
	ErrJobFailed         = errors.New("the job has failed")
	ErrJobUnknown        = errors.New("the queue has no job and no result with this key")
	ErrKeyReused         = fmt.Errorf("%w: the idempotency key was used for a different request", groups.ErrNotApplied)
	ErrListingAborted    = errors.New("the listing has lost its place, because the collection has changed too much since the previous page; start it again")
	ErrLogFull           = fmt.Errorf("%w: the log is full", groups.ErrNotApplied)
	ErrLost              = errors.New("collections: the lease was lost")
	ErrNotNumbers        = fmt.Errorf("%w: the values are not numbers", groups.ErrNotApplied)
	ErrOverflow          = fmt.Errorf("%w: the sum does not fit the value type", groups.ErrNotApplied)
	ErrPoolStopped       = errors.New("collections: the worker pool has stopped")
	ErrQueueFull         = errors.New("the queue is full of jobs that are taken or have failed")
	ErrQuotaExceeded     = errors.New("the quota of the collection is exceeded")
	ErrResultDropped     = errors.New("collections: an earlier attempt applied the write, and its result is no longer available")
	ErrSequenceForgotten = fmt.Errorf("%w: the collection no longer knows whether it has accepted this sequence number", groups.ErrNotApplied)
	ErrSequenceMissing   = fmt.Errorf("%w: the collection does not have the previous write of the source", groups.ErrNotApplied)
	ErrStepReused        = fmt.Errorf("%w: this step was already used for another write", groups.ErrNotApplied)
	ErrSuperseded        = fmt.Errorf("%w: the job was replaced or removed", ErrLost)
	ErrTypeMismatch      = errors.New("collections: the collection has another type")
	ErrUndecodable       = errors.New("collections: the item cannot be decoded")
	ErrWritesLost        = errors.New("the collection was restored from a backup, and has lost earlier writes of this program")
)

// Errors for the limits of deduplication.
var (
	errTooManyKeys = fmt.Errorf("%w: the collection has recorded %d idempotency keys within %v",
		groups.ErrOverloaded, replica.MaxRecords, replica.MinRecordTTL)
	ErrTooManySources = fmt.Errorf("%w: the collection has reached its limit of %d sources; delete those whose producers have finished",
		groups.ErrNotApplied, replica.MaxSources)
	errTooManySteps = fmt.Errorf("%w: the collection has reached its limit of %d outcomes of steps or %d MiB; purge dead letters, or delete the sources that are not in use",
		groups.ErrOverloaded, replica.MaxStepOutcomes, replica.MaxStepBytes>>20)
	errTooManyGaps = fmt.Errorf("%w: the collection tracks too many items of worker groups; delete the sources that are not in use", groups.ErrOverloaded)
)

// ErrOffsetReused reports that a log has reused an offset that a source has accepted.
var ErrOffsetReused = fmt.Errorf("%w: %w: the source has accepted this offset for an earlier item; continue with a new source name",
	groups.ErrNotApplied, ErrHistoryChanged)

// ErrDroppedByMerge reports that a call in flight has lost a command in a merge. Its other commands may have been applied.
var ErrDroppedByMerge = fmt.Errorf("%w: a merge of two histories has dropped the write", groups.ErrOutcomeUnknown)

// ErrBatchRejected makes a client send the commands of a batch separately.
var ErrBatchRejected = errors.New("the commands must be sent separately")

// ErrGracePeriod reports that a lock or a map grants no lease yet, because it may have forgotten a holder. The caller repeats its
// command.
var ErrGracePeriod = errors.New("the lock is in its grace period")

// GracePeriod is an [ErrGracePeriod] with an explanation. It also matches groups.ErrOverloaded, after which a client that does not
// know ErrGracePeriod repeats an Acquire.
type GracePeriod string

func (e GracePeriod) Error() string { return string(e) }

// Unwrap returns the errors that it matches.
func (GracePeriod) Unwrap() []error { return []error{ErrGracePeriod, groups.ErrOverloaded} }

// ErrStopped ends a stream whose consumer has stopped.
var ErrStopped = errors.New("the consumer has stopped")

// ErrCannotHold rejects a write that would remove a value that the caller cannot decode, and so lose it.
var ErrCannotHold = fmt.Errorf("%w: the type of this program cannot hold the element", ErrTypeMismatch)

// CannotHold returns the error for a write that depends on a value which the caller cannot decode because of cause.
func CannotHold(cause error) error {
	if errors.Is(cause, ErrTypeMismatch) {
		return cause
	}
	return fmt.Errorf("%w: %w", ErrCannotHold, cause)
}

// FieldLoss returns the error for a write that would lose fields that the writer's type lacks.
func FieldLoss(cause error) error {
	return NotApplied(fmt.Errorf("%w: the write would lose fields that this program does not know: %s", ErrTypeMismatch, cause))
}

// ErrNoRoom is the ErrQueueFull of an Enqueue, which also fails if the queue is full of waiting jobs.
var ErrNoRoom error = NoRoom("the queue is full and has no room for the jobs; wait for its workers, or raise its bound")

// NoRoom is an ErrQueueFull with its own text.
type NoRoom string

func (e NoRoom) Error() string      { return string(e) }
func (NoRoom) Is(target error) bool { return errors.Is(ErrQueueFull, target) }

// DeadLetter returns the ErrDeadLetter for a key.
func DeadLetter(key string) error {
	return fmt.Errorf("%w: retry or remove the job %q", ErrDeadLetter, key)
}

// DeduplicationError returns the error for a result that deduplication has produced, or nil if there is none.
func DeduplicationError(res *replica.Result) error {
	switch res.Problem {
	case replica.KeyReused:
		return ErrKeyReused
	case replica.ResultDropped:
		return ErrResultDropped
	case replica.TooManyRecords:
		return errTooManyKeys
	case replica.TooManySources:
		return ErrTooManySources
	case replica.TooManyGaps:
		return errTooManyGaps
	case replica.Forgotten:
		return ErrSequenceForgotten
	case replica.Missing:
		return ErrSequenceMissing
	case replica.Overlap:
		return ErrBatchOverlap
	case replica.TooManySteps:
		return errTooManySteps
	case replica.UnitFinished:
		return fmt.Errorf("%w; skip it, or rebuild the target: clear it, delete its source %q, and start again", ErrAlreadyFinished, res.Key)
	case replica.Reused:
		return ErrOffsetReused
	default:
		return nil
	}
}

// ErrInvalidLeaseToken reports a token that no handle has issued.
var ErrInvalidLeaseToken = fmt.Errorf("%w: the lease token is malformed", ErrLost)

// Rejected is like NotApplied for a call that would fail again, so that the HTTP API does not invite a retry.
func Rejected(err error) error { return NotApplied(sentinel.Invalid(err)) }

// TooLarge returns a groups.ErrTooLarge whose message gives the size in bytes and the limit. subject precedes the size, as in
// "the element has".
func TooLarge(subject string, size int) error { return &sizeError{subject, size} }

type sizeError struct {
	subject string
	size    int
}

func (e *sizeError) Error() string {
	return fmt.Sprintf("%s %d bytes, and the limit is %d", e.subject, e.size, groups.MaxCallBytes)
}

func (*sizeError) Unwrap() error { return groups.ErrTooLarge }

// LogFullError returns the error for a result with the problem replica.LogFull.
func LogFullError(log string, res *replica.Result) error {
	name, isWorkers, offset, isDeadLetter := res.Blocker()
	cause := fmt.Sprintf("cursor %q has not committed offset %d", name, offset)
	if isDeadLetter {
		cause = fmt.Sprintf("worker group %q has a dead letter at offset %d; retry or purge it", name, offset)
	} else if isWorkers {
		cause = fmt.Sprintf("worker group %q has not processed offset %d", name, offset)
	}
	return fmt.Errorf("collections: log %q: %w: %s", log, ErrLogFull, cause)
}

// AsNotApplied converts the error of a step that precedes the caller's write. It returns nil if err is nil.
func AsNotApplied(err error) error {
	switch {
	case err == nil || errors.Is(err, groups.ErrNotApplied):
		return err
	case errors.Is(err, groups.ErrOutcomeUnknown):
		for _, cause := range []error{context.Canceled, context.DeadlineExceeded, groups.ErrClosed} {
			if errors.Is(err, cause) {
				return NotApplied(cause)
			}
		}
		return fmt.Errorf("collections: %w", groups.ErrOffline)
	default:
		return NotApplied(err)
	}
}

// NeedsSplit reports whether the write for a batch has failed, but may succeed for smaller batches.
func NeedsSplit(err error) bool {
	return errors.Is(err, ErrBatchOverlap) || errors.Is(err, groups.ErrTooLarge)
}

// IsTransient reports whether a write failed only because the group was unavailable.
func IsTransient(err error) bool {
	return !sentinel.IsExactly(err, groups.ErrClosed) &&
		(errors.Is(err, groups.ErrOffline) || errors.Is(err, groups.ErrOverloaded) || errors.Is(err, groups.ErrOutcomeUnknown))
}

// IsFull reports whether a write was rejected because a disk or a memory is full.
func IsFull(err error) bool {
	return errors.Is(err, groups.ErrDiskFull) || errors.Is(err, groups.ErrMemoryFull)
}

// ErrCannotDeleteSource rejects a DeleteSource of a handle that cannot send it.
var ErrCannotDeleteSource = errors.New("a source cannot be deleted by a reader or within a transaction")

// NotApplied wraps err with ErrNotApplied, for a write that was not sent. It returns nil if err is nil.
func NotApplied(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("collections: %w: %w", groups.ErrNotApplied, sentinel.Nested(err, groups.ErrNotApplied))
}
