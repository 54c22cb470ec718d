package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams"
)

// problem is an error that the API reports to a client, and the JSON body of that response.
type problem struct {
	Code    string `json:"code"`    // gRPC and Connect error code; see functions.Code
	Message string `json:"message"` // for people; programs must not parse it
	Effect  effect `json:"effect"`
	Field   string `json:"field,omitempty"` // the parameter, header or field of the body that caused the error
	// Superseded is set if the job was replaced or removed, and the queue waits until its worker has settled it.
	Superseded bool `json:"superseded,omitempty"`
	// Place is the value for placeParam with which a waiter for a lock continues. It is a string because it exceeds 2^53.
	Place string `json:"place,omitempty"`
	// Pin is set if the write can be deduplicated only by one server process; see serverHeader.
	Pin bool `json:"pin,omitempty"`
	// Key is the key of the condition that has failed a transaction.
	Key json.RawMessage `json:"key,omitempty"`
	// Lost is the number of items that retention has removed from a log before they were read, or an upper bound if
	// Estimated is set. Oldest is the offset at which the log now starts.
	Lost      uint64 `json:"lost,omitempty"`
	Oldest    uint64 `json:"oldest,omitempty"`
	Estimated bool   `json:"estimated,omitempty"`
	// HistoryChanged is set if a position belongs to another history of a log.
	HistoryChanged bool `json:"history_changed,omitempty"`
	// LogFull is set if a log has no room for an append.
	LogFull bool `json:"log_full,omitempty"`
	// Next is the offset at which a log ends, if that has failed a conditional append.
	Next uint64 `json:"next,omitempty"`
	// SequenceMissing is set if a log lacks the previous append of a source. SequenceForgotten is set if a collection cannot
	// tell whether it has applied the write.
	SequenceMissing   bool `json:"sequence_missing,omitempty"`
	SequenceForgotten bool `json:"sequence_forgotten,omitempty"`
	// BatchOverlap is set if a collection has accepted only some offsets of a batch. The client must split the batch.
	BatchOverlap bool `json:"batch_overlap,omitempty"`
	// AlreadyFinished is set if the job, item or batch of a step was finished before, and its outcomes are gone.
	AlreadyFinished bool `json:"already_finished,omitempty"`
	// StepReused is set if an earlier attempt has used the step with another method or other keys.
	StepReused bool `json:"step_reused,omitempty"`
	// DiskFull is set if the write was rejected because disks are full. It succeeds again once there is space.
	DiskFull bool `json:"disk_full,omitempty"`
	// MemoryFull is set if the write was rejected because members have reached their memory limits.
	MemoryFull bool `json:"memory_full,omitempty"`

	final bool // if the collection stores the idempotency key, every repetition of the request fails in the same way

	status   int    // HTTP status; zero means the default for Code
	redacted string // Message without the names of other resources; empty if Message has none
	// bearerError is the error code of RFC 6750 for the WWW-Authenticate header. It is empty unless a token was rejected.
	bearerError string
	allow       string // the Allow header of a 405
}

// effect reports whether a failed request has changed anything.
type effect string

const (
	effectNone    effect = "none"    // The request had no effect and never will.
	effectApplied effect = "applied" // A function ran and returned the error, an earlier attempt was applied, or a job has failed.
	effectUnknown effect = "unknown" // The request may have taken effect, or may still do so.
)

// Error implements error.
func (p *problem) Error() string { return p.Message }

// errorf returns the error for a request that had no effect.
func errorf(code functions.Code, format string, args ...any) *problem {
	return &problem{Code: codeName(code), Message: fmt.Sprintf(format, args...), Effect: effectNone}
}

// invalidf returns the error for an invalid parameter, header or field.
func invalidf(field, format string, args ...any) *problem {
	p := errorf(functions.InvalidArgument, format, args...)
	p.Field = field
	return p
}

// notFoundf returns the error for a missing element. Clients use Field to distinguish it from a missing collection.
func notFoundf(field, format string, args ...any) *problem {
	p := errorf(functions.NotFound, format, args...)
	p.Field = field
	return p
}

// keyReused returns the error for an idempotency key that belongs to another request.
func keyReused() *problem {
	return invalidf(idempotencyKeyHeader, "the Idempotency-Key was used for another request").withStatus(http.StatusUnprocessableEntity)
}

// asFinal sets final.
func (p *problem) asFinal() *problem {
	p.final = true
	return p
}

// withStatus overrides the HTTP status.
func (p *problem) withStatus(status int) *problem {
	p.status = status
	return p
}

func codeName(c functions.Code) string { return strings.ReplaceAll(c.String(), " ", "_") }

// httpStatus maps error codes to HTTP statuses, as the Connect protocol does.
var httpStatus = map[string]int{
	codeName(functions.Canceled):           499, // client closed request, as in nginx
	codeName(functions.Unknown):            http.StatusInternalServerError,
	codeName(functions.InvalidArgument):    http.StatusBadRequest,
	codeName(functions.DeadlineExceeded):   http.StatusGatewayTimeout,
	codeName(functions.NotFound):           http.StatusNotFound,
	codeName(functions.AlreadyExists):      http.StatusConflict,
	codeName(functions.PermissionDenied):   http.StatusForbidden,
	codeName(functions.ResourceExhausted):  http.StatusTooManyRequests,
	codeName(functions.FailedPrecondition): http.StatusBadRequest,
	codeName(functions.Aborted):            http.StatusConflict,
	codeName(functions.OutOfRange):         http.StatusBadRequest,
	codeName(functions.Unimplemented):      http.StatusNotImplemented,
	codeName(functions.Internal):           http.StatusInternalServerError,
	codeName(functions.Unavailable):        http.StatusServiceUnavailable,
	codeName(functions.DataLoss):           http.StatusInternalServerError,
	codeName(functions.Unauthenticated):    http.StatusUnauthorized,
}

func (p *problem) httpStatus() int {
	if p.status != 0 {
		return p.status
	}
	return httpStatus[p.Code]
}

// toProblem converts an error to a problem. It classifies the error by type and identity, never by its message.
func toProblem(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	if e, ok := errors.AsType[*functions.Error](err); ok {
		return &problem{Code: codeName(e.Code), Message: e.Message, Effect: effectApplied}
	}
	if p := cmp.Or(logProblem(err), sequenceProblem(err)); p != nil {
		return p
	}
	if errors.Is(err, collections.ErrKeyReused) {
		return keyReused()
	}
	if errors.Is(err, collections.ErrResultDropped) {
		return &problem{Code: codeName(functions.AlreadyExists), Message: err.Error(), Effect: effectApplied, final: true}
	}
	p := &problem{Code: codeName(codeOf(err)), Message: err.Error(), Effect: effectNone}
	if errors.Is(err, groups.ErrOutcomeUnknown) {
		p.Effect = effectUnknown
	}
	if errors.Is(err, collections.ErrJobFailed) { // A completion has made a dead letter.
		p.Effect, p.final = effectApplied, true
	}
	if e, ok := errors.AsType[*codec.FieldError](err); ok {
		p.Message, p.Field = e.Error(), e.Field
	}
	if errors.Is(err, groups.ErrTooLarge) || errors.Is(err, streams.ErrTooLarge) || errors.Is(err, functions.ErrTooLarge) {
		p.Code = codeName(functions.ResourceExhausted)
		return p.withStatus(http.StatusRequestEntityTooLarge) // Clients would retry after the default status, 429.
	}
	p.DiskFull = errors.Is(err, collections.ErrDiskFull)
	p.MemoryFull = errors.Is(err, collections.ErrMemoryFull)
	if p.DiskFull || p.MemoryFull || errors.Is(err, collections.ErrQuotaExceeded) || errors.Is(err, streams.ErrKeyLimit) {
		p.Code = codeName(functions.ResourceExhausted)
		return p.withStatus(http.StatusInsufficientStorage)
	}
	return p
}

// codeOf returns the code for a sentinel error. More specific errors come first.
func codeOf(err error) functions.Code {
	// The match is exact, because a closed log store is a failure of the group and not a shutdown.
	isAny := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(target error) bool { return sentinel.IsExactly(err, target) })
	}
	switch {
	case isAny(codec.ErrValue, streams.ErrEncode):
		return functions.InvalidArgument
	case isAny(collections.ErrOverflow):
		return functions.OutOfRange
	case isAny(collections.ErrNotNumbers, collections.ErrTypeMismatch, functions.ErrTypeMismatch), sentinel.IsInvalid(err):
		return functions.FailedPrecondition
	case isAny(groups.ErrAccessMismatch, collections.ErrAccessDenied):
		return functions.PermissionDenied
	case isAny(collections.ErrDeadLetter):
		return functions.AlreadyExists
	case isAny(collections.ErrLost, collections.ErrListingAborted):
		return functions.Aborted
	case isAny(collections.ErrQueueFull, groups.ErrOverloaded):
		return functions.ResourceExhausted
	case isAny(streams.ErrOffline, streams.ErrClosed, node.ErrClosed, groups.ErrClosed, functions.ErrClosed, metastore.ErrTicketRejected):
		return functions.Unavailable
	case isAny(context.DeadlineExceeded):
		return functions.DeadlineExceeded
	case isAny(context.Canceled):
		return functions.Canceled
	case errors.Is(err, groups.ErrNotApplied): // also matches functions.ErrNotBegun
		return functions.Unavailable
	default:
		return functions.Unknown
	}
}
