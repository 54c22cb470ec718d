package mosaik_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

var (
	closed = []error{
		mosaik.ErrClosed, discovery.ErrClosed, groups.ErrClosed, logstore.ErrClosed, functions.ErrClosed, streams.ErrClosed,
	}
	notApplied = []error{groups.ErrNotApplied, functions.ErrNotBegun}
	unknown    = []error{groups.ErrOutcomeUnknown, functions.ErrOutcomeUnknown}
)

// checkIs checks that errors.Is returns want for err and each of the targets.
func checkIs(t *testing.T, err error, want bool, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if got := errors.Is(err, target); got != want {
			t.Errorf("errors.Is(%q, %q) = %v, want %v", err, target, got, want)
		}
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestErrorsOfOneKindMatch(t *testing.T) {
	kinds := [][]error{closed, notApplied, unknown}
	for i, kind := range kinds {
		for _, err := range kind {
			wrapped := fmt.Errorf("call: %w", err)
			for j, targets := range kinds {
				checkIs(t, wrapped, i == j, targets...)
			}
			for _, other := range kind {
				same := err.Error() == other.Error()
				if (err == other) != same || sentinel.IsExactly(wrapped, other) != same {
					t.Errorf("%q and %q are not distinct errors with distinct messages", err, other)
				}
			}
		}
	}
	checkIs(t, groups.ErrOffline, true, notApplied...)
	checkIs(t, functions.ErrNotBegun, false, groups.ErrOffline)
}

func TestNestedKeepsOtherErrors(t *testing.T) {
	cause := &fs.PathError{Op: "save", Path: "a", Err: errors.Join(groups.ErrOffline, groups.ErrClosed, context.Canceled)}
	err := sentinel.Nested(cause, groups.ErrOutcomeUnknown)
	checkIs(t, err, true, cause, context.Canceled, streams.ErrClosed)
	checkIs(t, err, false, groups.ErrOffline, groups.ErrNotApplied, functions.ErrNotBegun)
	if got, _ := errors.AsType[*fs.PathError](err); got != cause || err.Error() != cause.Error() {
		t.Errorf("got %q that wraps %v, want %q", err, got, cause)
	}
	checkIs(t, sentinel.Nested(groups.ErrNotApplied, nil), false, notApplied...)
	if got := sentinel.Nested(cause, functions.ErrNotBegun); got != error(cause) {
		t.Errorf("an error that agrees with the outcome was wrapped in a %T", got)
	}
}

func TestCallsAfterCloseMatchEveryErrClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1).Node(0)
		m := must(collections.NewMap[string, int](net, "m"))
		caller := must(functions.NewCaller[int, int](net, "f"))
		producer := must(streams.Produce[int](net))
		if err := net.Close(); err != nil {
			t.Fatal(err)
		}
		_, putErr := m.Put(t.Context(), "a", 1)
		_, callErr := caller.Call(t.Context(), 1)
		for _, err := range []error{putErr, callErr, producer.Send(t.Context(), 1)} {
			checkIs(t, err, true, closed...)
		}
		for _, err := range []error{putErr, callErr} {
			checkIs(t, err, true, notApplied...)
			checkIs(t, err, false, unknown...)
		}
	})
}

// soldOutError wraps an outcome even after it was decoded by the caller.
type soldOutError struct{ Item string }

func (e *soldOutError) Error() string { return e.Item + " is sold out" }
func (e *soldOutError) Unwrap() error { return collections.ErrNotApplied }

func TestHandlerErrorIsNotTheOutcomeOfTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim := testnet.Simulated(t, 2)
		sim.DiscoverAll(t.Context())
		results := []error{groups.ErrOffline, functions.ErrNotBegun, groups.ErrOutcomeUnknown, &soldOutError{"tea"}}
		details := functions.Details[*soldOutError]()
		must(functions.Serve(sim.Node(0), "f", func(_ context.Context, i int) (int, error) { return 0, results[i] }, details))
		for _, net := range sim.Nodes() { // a local and a remote call
			caller := must(functions.NewCaller[int, int](net, "f", details))
			for i, want := range results {
				_, err := caller.Call(t.Context(), i)
				if e, ok := errors.AsType[*functions.Error](err); !ok || e.Message != want.Error() {
					t.Errorf("got %v, want the handler's error %q", err, want)
				}
				if _, got := errors.AsType[*soldOutError](err); got != (i == len(results)-1) {
					t.Errorf("%v: details found: %v", err, got)
				}
				checkIs(t, err, false, notApplied...)
				checkIs(t, err, false, unknown...)
			}
		}
	})
}

// An errgroup cancels its context with the first error, which may be the outcome of an unrelated call.
func TestContextCauseIsNotTheOutcomeOfTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sim := testnet.Simulated(t, 3)
		sim.DiscoverAll(t.Context())
		var maps []*collections.Map[string, int]
		for _, net := range sim.Nodes() {
			maps = append(maps, must(collections.NewMap[string, int](net, "m")))
		}
		must(functions.Serve(sim.Node(1), "f", func(ctx context.Context, _ int) (int, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		}))
		caller := must(functions.NewCaller[int, int](sim.Node(0), "f"))
		calls := map[string]func(context.Context) error{
			"Put": func(ctx context.Context) error {
				_, err := maps[0].Put(ctx, "a", 1)
				return err
			},
			"Call": func(ctx context.Context) error {
				_, err := caller.Call(ctx, 1)
				return err
			},
		}
		must(maps[0].Put(t.Context(), "a", 0))
		time.Sleep(10 * time.Second) // all members become voters
		sim.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})

		for name, call := range calls {
			for _, failure := range []error{groups.ErrOffline, errors.Join(functions.ErrNotBegun)} {
				cause := fmt.Errorf("call before %s: %w", name, failure)
				ctx, cancel := context.WithTimeoutCause(t.Context(), 70*time.Millisecond, cause)
				err := call(ctx)
				cancel()
				checkIs(t, err, true, cause)
				checkIs(t, err, true, unknown...)
				checkIs(t, err, false, notApplied...)
				checkIs(t, err, false, groups.ErrOffline)
			}
		}

		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(functions.ErrOutcomeUnknown)
		err := calls["Put"](ctx)
		checkIs(t, err, true, notApplied...)
		checkIs(t, err, false, collections.ErrOutcomeUnknown)
	})
}

func TestCallbackErrorIsNotTheOutcomeOfTheTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := must(collections.NewMap[string, int](testnet.Simulated(t, 1).Node(0), "m"))
		_, err := m.Tx(t.Context(), func(*collections.Tx[string, int]) error { return functions.ErrOutcomeUnknown })
		checkIs(t, err, true, collections.ErrNotApplied, functions.ErrOutcomeUnknown)
		checkIs(t, err, false, collections.ErrOutcomeUnknown)
	})
}
