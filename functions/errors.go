package functions

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/functions/internal/engine"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
)

var (
	// ErrNotBegun reports that the function was not called. The call had no effect and can be retried. errors.Is also
	// matches it with groups.ErrNotApplied.
	ErrNotBegun = sentinel.New(sentinel.NotApplied, "functions: not begun")

	// ErrOutcomeUnknown reports that a handler received the call but the response was lost, or that a shutdown
	// interrupted the call. The function may have run, or may still be running.
	// errors.Is also matches it with groups.ErrOutcomeUnknown.
	ErrOutcomeUnknown = sentinel.New(sentinel.OutcomeUnknown, "functions: outcome unknown")

	// ErrTooLarge reports a request whose encoding is larger than [MaxBytes]. The returned error also wraps
	// [ErrNotBegun].
	ErrTooLarge = errors.New("functions: too large")

	// ErrClosed reports that the handle or the network is closed.
	ErrClosed = sentinel.New(sentinel.Closed, "functions: closed")
)

// Code classifies an error that a function returns. The values are the status codes of gRPC and Connect
// (https://grpc.io/docs/guides/status-codes).
type Code uint32

// Error codes.
const (
	Canceled           Code = 1
	Unknown            Code = 2 // the default for errors without a code
	InvalidArgument    Code = 3
	DeadlineExceeded   Code = 4
	NotFound           Code = 5
	AlreadyExists      Code = 6
	PermissionDenied   Code = 7
	ResourceExhausted  Code = 8
	FailedPrecondition Code = 9
	Aborted            Code = 10
	OutOfRange         Code = 11
	Unimplemented      Code = 12
	Internal           Code = 13 // also used if the function panics
	Unavailable        Code = 14
	DataLoss           Code = 15
	Unauthenticated    Code = 16
)

// String returns the code's name, such as "not found".
func (c Code) String() string { return wire.CodeName(uint64(c)) }

// Error is an error that a function has returned, as received by the caller. Use errors.As to get it. An error without
// a code has the code [Unknown]. Context errors have the code [DeadlineExceeded] or [Canceled], and still match with
// errors.Is at the caller.
type Error struct {
	Code    Code
	Message string // truncated to 4 KiB and marked as such if it was longer
	Err     error  // the original error if its type is declared with [Details]; otherwise nil
}

// Errorf returns an [Error] with a code, for a function to return. An error that is wrapped with %w is also sent to the
// caller if its type is declared with [Details].
func Errorf(code Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Message: err.Error(), Err: errors.Unwrap(err)}
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

// Is reports whether target is the context error that corresponds to the code.
func (e *Error) Is(target error) bool {
	return e.Code == DeadlineExceeded && target == context.DeadlineExceeded || e.Code == Canceled && target == context.Canceled
}

// Unwrap returns the original error; see [Details].
func (e *Error) Unwrap() error { return e.Err }

// detailCodec encodes and decodes errors of a type that is declared with [Details].
type detailCodec struct {
	digest uint64
	encode func(error) ([]byte, error) // returns nil, nil if the error does not have the type
	decode func(string) error
}

// Details declares an error type E whose values are sent to the caller, so that errors.As finds an E in the error of a
// call. Both sides must set the option. Package codec must be able to encode E; a struct with exported fields
// qualifies. If a value cannot be encoded or exceeds 24 KiB, the caller receives only the message, which says so.
func Details[E error]() Option {
	return func(o *options) error {
		c, err := codec.For[E]()
		if err != nil {
			return fmt.Errorf("functions: Details: %w", err)
		}
		o.details = append(o.details, detailCodec{
			digest: digest(typeString(c)),
			encode: func(err error) ([]byte, error) {
				var e E
				if !errors.As(err, &e) {
					return nil, nil
				}
				b, err := c.Append([]byte{}, &e)
				if err == nil && len(b) > wire.MaxDetail {
					err = fmt.Errorf("they have %d bytes; the limit is %d", len(b), wire.MaxDetail)
				}
				return b, err
			},
			decode: func(s string) error {
				var e E
				if c.Decode([]byte(s), &e) != nil {
					return nil
				}
				return e
			},
		})
		return nil
	}
}

// encodeError converts an error returned by a function to its wire form.
func (o *options) encodeError(err error) *wire.Failure {
	f := &wire.Failure{Code: uint64(Unknown), Text: err.Error()}
	if own, ok := errors.AsType[*Error](err); ok {
		f.Code = uint64(own.Code)
	} else if errors.Is(err, context.DeadlineExceeded) {
		f.Code = uint64(DeadlineExceeded)
	} else if errors.Is(err, context.Canceled) {
		f.Code = uint64(Canceled)
	}
	omitted := ""
	for _, d := range o.details {
		b, failed := d.encode(err)
		if failed != nil {
			omitted = " (details omitted: " + humanize.Truncate(failed.Error(), wire.MaxText/4) + ")"
		} else if b != nil {
			f.Detail, f.Details, omitted = d.digest, string(b), ""
			break
		}
	}
	f.Text = humanize.Truncate(f.Text, wire.MaxText-len(omitted)) + omitted
	return f
}

// callError is the error of a call that received no response from the function.
type callError struct {
	function string // name of the function
	outcome  error  // ErrNotBegun or ErrOutcomeUnknown
	cause    error
}

func (e *callError) Error() string {
	outcome := strings.TrimPrefix(e.outcome.Error(), "functions: ")
	cause := strings.TrimPrefix(e.cause.Error(), "functions: ")
	for _, prefix := range []error{engine.ErrNotBegun, engine.ErrUnknown} { // the outcome already includes this prefix
		cause = strings.TrimPrefix(cause, prefix.Error()+": ")
	}
	return fmt.Sprintf("functions: call %q: %s: %s", e.function, outcome, cause)
}

func (e *callError) Unwrap() []error {
	errs := []error{e.outcome, sentinel.Nested(e.cause, e.outcome)}
	if errors.Is(e.cause, engine.ErrClosed) {
		errs = append(errs, ErrClosed)
	}
	return errs
}

// Is matches [ErrTypeMismatch] if the handler rejected the caller's types.
func (e *callError) Is(target error) bool {
	r, ok := errors.AsType[*engine.Refusal](e.cause)
	return ok && r.Code == link.CodeFunctionSchemaMismatch && target == ErrTypeMismatch
}

func notBegun(function string, cause error) error {
	return &callError{function: function, outcome: ErrNotBegun, cause: cause}
}

// decodeError converts an error of the engine to the public error of a call.
func (o *options) decodeError(name string, err error) error {
	own, ok := errors.AsType[*engine.Failure](err)
	switch {
	case err == nil:
		return nil
	case ok:
		e := &Error{Code: Code(own.Code), Message: own.Text}
		for _, d := range o.details {
			if d.digest == own.Detail {
				e.Err = d.decode(own.Details)
			}
		}
		return sentinel.Nested(e, nil) // the function ran, whatever its error wraps
	// checked before ErrClosed, because the caller may have been closed after the call was sent
	case errors.Is(err, engine.ErrUnknown):
		return &callError{function: name, outcome: ErrOutcomeUnknown, cause: err}
	case errors.Is(err, engine.ErrClosed):
		return notBegun(name, ErrClosed)
	default:
		return notBegun(name, err)
	}
}

// openError converts an error from creating a caller or a handler.
func openError(err error) error {
	if errors.Is(err, engine.ErrClosed) || sentinel.IsExactly(err, node.ErrClosed) {
		return ErrClosed
	}
	return err
}
