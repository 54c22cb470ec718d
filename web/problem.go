package web

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/streams"
)

// problem is the body of an answer that reports an error.
type problem struct {
	Code    string `json:"code"`    // as gRPC and Connect have them, see functions.Code
	Message string `json:"message"` // for people
	Effect  effect `json:"effect"`
	Field   string `json:"field,omitempty"` // which part of the request is wrong

	status int // of HTTP; zero: that of the code
}

// effect says whether a request that failed has changed something.
type effect string

const (
	none    effect = "none"    // it has not, and will not
	applied effect = "applied" // it has: a function has run and returned the error
	unknown effect = "unknown" // it may have, or may still do so
)

// Error implements error.
func (p *problem) Error() string { return p.Message }

// failf returns a problem of a request that had no effect.
func failf(code functions.Code, format string, args ...any) *problem {
	return &problem{Code: codeName(code), Message: fmt.Sprintf(format, args...), Effect: none}
}

// wrongf returns the problem of a part of the request that is invalid.
func wrongf(field, format string, args ...any) *problem {
	p := failf(functions.InvalidArgument, format, args...)
	p.Field = field
	return p
}

// noneAt returns the problem of an element that a collection does not have. The field tells it from that of a collection that is
// not there.
func noneAt(field, format string, args ...any) *problem {
	p := failf(functions.NotFound, format, args...)
	p.Field = field
	return p
}

// with sets the HTTP status.
func (p *problem) with(status int) *problem {
	p.status = status
	return p
}

func codeName(c functions.Code) string { return strings.ReplaceAll(c.String(), " ", "_") }

// httpStatus is the status for each code, as Connect has them.
var httpStatus = map[string]int{
	codeName(functions.Canceled):           499, // the client is gone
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

// explain makes a problem of an error of the packages that do the work.
func explain(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	if e, ok := errors.AsType[*functions.Error](err); ok {
		return &problem{Code: codeName(e.Code), Message: plainly(e.Message), Effect: applied}
	}
	p := &problem{Code: codeName(functions.Unknown), Message: plainly(err.Error()), Effect: none}
	if errors.Is(err, groups.ErrOutcomeUnknown) || errors.Is(err, functions.ErrOutcomeUnknown) {
		p.Effect = unknown
	}
	if e, ok := errors.AsType[*codec.FieldError](err); ok {
		p.Message, p.Field = e.Error(), e.Field
	}
	if errors.Is(err, groups.ErrTooLarge) || errors.Is(err, streams.ErrTooLarge) || errors.Is(err, functions.ErrTooLarge) {
		p.Code = codeName(functions.ResourceExhausted)
		return p.with(http.StatusRequestEntityTooLarge) // clients repeat requests after the status of that code
	}
	if errors.Is(err, collections.ErrQuotaExceeded) {
		p.Code = codeName(functions.ResourceExhausted)
		return p.with(http.StatusInsufficientStorage)
	}
	for _, c := range causes {
		if errors.Is(err, c.is) {
			p.Code = codeName(c.code)
			break
		}
	}
	return p
}

// plainly returns the text of an error without what the other fields of a problem say, and names of packages.
func plainly(text string) string {
	for before := ""; text != before; {
		before = text
		for _, said := range []string{"collections: ", "functions: ", "groups: ", "streams: ", "codec: ", "not applied: ", "not begun: ", "value has no encoding: "} {
			text = strings.TrimPrefix(text, said)
		}
	}
	return text
}

// causes are the codes of errors, the most telling first.
var causes = []struct {
	is   error
	code functions.Code
}{
	{codec.ErrValue, functions.InvalidArgument},
	{streams.ErrEncode, functions.InvalidArgument},
	{collections.ErrOverflow, functions.OutOfRange},
	{collections.ErrNotNumbers, functions.FailedPrecondition},
	{collections.ErrTypeMismatch, functions.FailedPrecondition},
	{functions.ErrTypeMismatch, functions.FailedPrecondition},
	{groups.ErrAccessMismatch, functions.PermissionDenied},
	{collections.ErrLost, functions.Aborted},
	{collections.ErrQueueFull, functions.ResourceExhausted},
	{groups.ErrOverloaded, functions.ResourceExhausted},
	{streams.ErrOffline, functions.Unavailable},
	{streams.ErrClosed, functions.Unavailable},
	{node.ErrClosed, functions.Unavailable},
	{groups.ErrClosed, functions.Unavailable},
	{functions.ErrClosed, functions.Unavailable},
	{context.DeadlineExceeded, functions.DeadlineExceeded},
	{context.Canceled, functions.Canceled},
	{groups.ErrNotApplied, functions.Unavailable},
	{functions.ErrNotBegun, functions.Unavailable},
}
