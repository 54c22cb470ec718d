package collections

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// ErrSuperseded reports that a running job of a managed queue was replaced or removed. It wraps [ErrLost]. No job with
// the same key starts during its lease, which Extend still extends. The worker should stop and then settle the job in any
// way, so that a replacement starts immediately.
var ErrSuperseded = fmt.Errorf("%w: the job was replaced or removed", ErrLost)

// Permanent marks the error of a job's handler as permanent: the job becomes a dead letter without further attempts.
// The result wraps err, and may itself be wrapped. Permanent returns nil if err is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Snooze returns an error with which a handler postpones its job. The job is ready again after the delay, and the
// current attempt does not count. The error may be wrapped.
func Snooze(delay time.Duration) error { return snoozeError{max(delay, 0)} }

type snoozeError struct{ delay time.Duration }

func (e snoozeError) Error() string { return fmt.Sprintf("job snoozed for %v", e.delay) }

// panicError is the error of a handler that panicked or called runtime.Goexit.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string { return fmt.Sprintf("panic: %v", e.value) }

// failureOp returns the operation that reports a handler's error.
func failureOp(claim replica.JobRef, err error) replica.Op {
	if snooze, ok := errors.AsType[snoozeError](err); ok {
		return replica.ReleaseUntriedOp(claim, snooze.delay)
	}
	return replica.FailOp(claim, errorMessage(err), isPermanent(err))
}

func isPermanent(err error) bool {
	_, ok := errors.AsType[permanentError](err)
	return ok
}

// errorMessage returns the text of err as valid UTF-8 that fits into a job's state.
func errorMessage(err error) string {
	const ellipsis = "..."
	message := strings.ToValidUTF8(fmt.Sprint(err), "\uFFFD")
	switch {
	case err == nil || message == "":
		return "unspecified error"
	case len(message) > replica.MaxErrorSize:
		return strings.ToValidUTF8(message[:replica.MaxErrorSize-len(ellipsis)], "") + ellipsis
	default:
		return message
	}
}
