package web

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/web/internal/callbroker"
)

// This file has the routes with which HTTP clients serve functions.

const (
	defaultCallWait  = 25 * time.Second // below the idle timeout of common proxies
	defaultCallLease = 10 * time.Second
	maxErrorMessage  = 4 << 10 // bytes; callers receive no more
)

// takenCall is a call that a worker must run.
type takenCall struct {
	ID       string          `json:"id"`
	Argument json.RawMessage `json:"argument"`
	// TimeoutMS is the time until the caller's deadline, rounded up. It is absent if the caller has none.
	TimeoutMS int64 `json:"timeout_ms,omitempty"`
	LeaseMS   int64 `json:"lease_ms"`
}

// callResult is what a worker sends to end a call. It has exactly one member.
type callResult struct {
	Value    json.RawMessage `json:"value,omitempty"`
	Error    *callFailure    `json:"error,omitempty"`
	Declined bool            `json:"declined,omitempty"` // the worker has not started the call
	// Interrupted is set if the shutdown of the worker has canceled the call.
	Interrupted bool `json:"interrupted,omitempty"`
}

// callFailure is the error of a function.
type callFailure struct {
	Code    string `json:"code,omitempty"` // as in problem; the default is unknown
	Message string `json:"message"`
}

// callReceipt is the response to a report that was accepted.
type callReceipt struct{}

func functionWorkerRoutes() []*route {
	return []*route{
		{method: "POST", path: "api/functions/{name}/take", summary: "Serve a function: wait for its next call", serve: takeCall, access: scope.Consume,
			response: takenCall{}, noContent: "No call has arrived", claims: true, repeatable: true, timeout: defaultCallWait + defaultTimeout,
			params: []param{
				{"wait", durationParam, "How long to wait for a call. The default is 25s and the maximum is 5m."},
				{"lease", durationParam, "How long the worker may be silent before the outcome of the call is unknown. The default is 10s and the maximum is 5m."},
			}},
		{method: "POST", path: "api/functions/{name}/calls/{id}/extend", summary: "Renew the lease of a running call", serve: extendCall, access: scope.Consume,
			response: callReceipt{}, repeatable: true, params: []param{timeoutParam}},
		{method: "POST", path: "api/functions/{name}/calls/{id}/result", summary: "End a call with a value or an error, or decline it", serve: endCall, access: scope.Consume,
			request: callResult{}, response: callReceipt{}, repeatable: true, params: []param{timeoutParam}},
	}
}

// isFunctionPoll reports whether a request is for takeCall. The rate limit needs to know that before routing.
func isFunctionPoll(method, relPath string) bool {
	rest, ok := strings.CutPrefix(relPath, "api/functions/")
	_, action, _ := strings.Cut(rest, "/")
	return ok && method == http.MethodPost && action == "take"
}

func takeCall(ctx context.Context, c *call) (response, error) {
	name := input.Text(c.pathParams["name"])
	if name == "" {
		return response{}, invalidf("name", "the name of the function is empty")
	}
	broker, err := callbroker.Of(c.net)
	if err != nil {
		return response{}, err
	}
	lease := min(queryParam(c.params, "lease", defaultCallLease), maxTimeout)
	start := time.Now()
	taken, err := broker.Take(ctx, name, workerName(c.http.Header), min(queryParam(c.params, "wait", defaultCallWait), maxTimeout), lease)
	switch {
	case errors.Is(err, callbroker.ErrServedByProgram):
		return response{}, errorf(functions.AlreadyExists, "cannot serve %q: %v; use another server", name, err)
	case errors.Is(err, callbroker.ErrTooManyFunctions):
		return response{}, errorf(functions.ResourceExhausted, "cannot serve %q: %v", name, err)
	case err != nil:
		return response{}, err
	case taken == nil:
		creditEmptyPoll(c.http, time.Since(start))
		return response{}, nil
	}
	out := takenCall{ID: taken.ID, Argument: json.RawMessage(taken.Argument), LeaseMS: lease.Milliseconds()}
	if !taken.Deadline.IsZero() {
		// Round up. Otherwise the worker could cancel the function before the deadline, and the caller would get the error
		// that the cancellation causes instead of a timeout.
		out.TimeoutMS = max((time.Until(taken.Deadline) + time.Millisecond - 1).Milliseconds(), 1)
	}
	return response{value: out}, nil
}

func extendCall(ctx context.Context, c *call) (response, error) {
	return c.reportCall(ctx, callbroker.Report{Kind: callbroker.Running})
}

func endCall(ctx context.Context, c *call) (response, error) {
	report, err := parseCallResult(c.body.trimmed())
	if err != nil {
		return response{}, err
	}
	return c.reportCall(ctx, report)
}

// parseCallResult converts a callResult in JSON to a report.
func parseCallResult(body []byte) (r callbroker.Report, err error) {
	var in callResult
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil {
		return r, invalidf("", "invalid result: %v", err)
	}
	switch hasValue, hasError := in.Value != nil, in.Error != nil; {
	case d.InputOffset() != int64(len(body)):
		return r, invalidf("", "invalid result: unexpected data after the object")
	case in.Interrupted && (in.Declined || hasValue || hasError):
		return r, invalidf("interrupted", "an interrupted call has no other result")
	case in.Interrupted:
		return callbroker.Report{Kind: callbroker.Interrupted, Code: functions.Unavailable, Text: "the worker shut down before the call completed"}, nil
	case in.Declined && !hasValue && !hasError:
		return callbroker.Report{Kind: callbroker.Declined}, nil
	case in.Declined || hasValue == hasError:
		return r, invalidf("", `the result must have exactly one of "value", "error" and "declined"`)
	case hasError:
		return in.Error.report()
	}
	value, err := jsonvalue.Canonical(nil, in.Value)
	if err != nil {
		return r, invalidf("value", "%v", err)
	}
	if len(value) > functions.MaxBytes {
		return r, fmt.Errorf("%w: the value has %d bytes; the limit is %d", functions.ErrTooLarge, len(value), functions.MaxBytes)
	}
	return callbroker.Report{Kind: callbroker.Succeeded, Text: string(value)}, nil
}

func (f *callFailure) report() (callbroker.Report, error) {
	name := cmp.Or(f.Code, codeName(functions.Unknown))
	for code := functions.Canceled; code <= functions.Unauthenticated; code++ {
		if codeName(code) == name {
			return callbroker.Report{Kind: callbroker.Failed, Code: code, Text: humanize.Truncate(f.Message, maxErrorMessage)}, nil
		}
	}
	return callbroker.Report{}, invalidf("error.code", "unknown error code %.40q; use a gRPC code, such as not_found or invalid_argument", f.Code)
}

// reportCall delivers a report about the call that the path names.
func (c *call) reportCall(ctx context.Context, r callbroker.Report) (response, error) {
	broker, err := callbroker.Of(c.net)
	if err != nil {
		return response{}, err
	}
	r.Function = input.Text(c.pathParams["name"])
	switch err = broker.Report(ctx, c.pathParams["id"], r); {
	case errors.Is(err, callbroker.ErrNoCall):
		return response{}, notFoundf("id", "%v", err)
	case errors.Is(err, callbroker.ErrUnreachable):
		return response{}, &problem{Code: codeName(functions.Unavailable), Message: err.Error(), Effect: effectUnknown}
	}
	return response{value: callReceipt{}}, err
}
