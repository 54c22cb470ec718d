package engine

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
)

// The result of an attempt determines whether the call may be retried with another handler, and when this handler is
// available again.
func TestFinishAttemptClassifiesResults(t *testing.T) {
	t.Parallel()
	failed := func(o wire.Outcome, code link.Code, entry uint64) result {
		return result{load: 40, failure: &wire.Failure{Outcome: o, Code: uint64(code), Detail: entry}}
	}
	for _, c := range []struct {
		what    string
		result  result
		err     error // error of the attempt itself
		want    error
		other   bool // the call may be retried with another handler
		ready   bool // the handler is immediately available for the next call
		refuses bool // the handler is recorded as rejecting the caller
	}{
		{what: "a response", result: result{load: 40}, ready: true},
		{what: "an error from the function", result: failed(wire.Failed, 5, 0), want: &Failure{wire.Failure{Code: 5}}, ready: true},
		{what: "the handler is full", result: failed(wire.Busy, link.CodeOverloaded, 0), want: errBusy, other: true},
		{what: "the handler rejects the caller", result: failed(wire.Refused, link.CodeFunctionNotAllowed, 3), want: errTryOther, other: true, refuses: true},
		{what: "the handler checked an outdated entry", result: failed(wire.Refused, link.CodeFunctionNotAllowed, 2), want: errBusy, other: true},
		{what: "the link is lost", result: result{lost: true}, want: ErrUnknown},
		{what: "the request was not sent", err: errTryOther, want: errTryOther, other: true},
		{what: "the caller canceled", err: ErrUnknown, want: ErrUnknown, ready: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := &candidate{inFlight: 1}
			caller := &Caller{svc: &Service{node: &node.Node{Names: names.NewTable()}}, candidates: []*candidate{k}, localVersion: discovery.Version{Update: 3}}
			err := caller.finishAttempt(k, &c.result, c.err)
			if _, failure := errors.AsType[*Failure](c.want); failure {
				if _, ok := errors.AsType[*Failure](err); !ok {
					t.Errorf("%s: %v, want the function's error", c.what, err)
				}
			} else if !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", c.what, err, c.want)
			}
			if other := caller.shouldRetry(t.Context(), err); other != c.other {
				t.Errorf("%s: retry with another handler: %v, want %v", c.what, other, c.other)
			}
			if ready := !time.Now().Before(k.retryAt); ready != c.ready || k.inFlight != 0 {
				t.Errorf("%s: ready: %v, want %v; %d calls in flight", c.what, ready, c.ready, k.inFlight)
			}
			if (k.rejection != nil) != c.refuses {
				t.Errorf("%s: the recorded rejection is: %v", c.what, k.rejection)
			}
		})
	}
}
