//go:build linux

package faultrun

import (
	"context"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
)

// chainCall is the argument of the chain function, which calls itself on another node until Remaining is zero.
type chainCall struct {
	ID        uint64
	Remaining int
}

// The last function of a chain runs until the first caller cancels the call.
const (
	chainMaxRuntime    = 40 * time.Second // after this time the function returns even if it was not canceled
	chainCancelTimeout = 30 * time.Second // cancellation must arrive within this time; allows for broken connections and SIGSTOP
)

// serveChain serves the chain function and returns a caller that only calls other nodes.
func serveChain(net *mosaik.Network, emit func(reply)) (*functions.Caller[chainCall, int], error) {
	others := functions.Require(func(p discovery.PeerInfo) bool { return p.ID() != net.ID() })
	next, err := functions.NewCaller[chainCall, int](net, "chain", others)
	if err != nil {
		return nil, err
	}
	_, err = functions.Serve(net, "chain", func(ctx context.Context, l chainCall) (int, error) {
		if l.Remaining > 0 {
			return next.Call(ctx, chainCall{l.ID, l.Remaining - 1})
		}
		emit(reply{Ran: l.ID})
		start := time.Now()
		select {
		case <-ctx.Done():
		case <-time.After(chainMaxRuntime):
		}
		if took := time.Since(start); took > chainCancelTimeout {
			emit(reply{Event: eventNotCanceled + fmt.Sprintf(": %v", took)})
		}
		return 0, ctx.Err()
	})
	return next, err
}

// Events that report a violation in a call chain.
const (
	eventNotCanceled = "a function kept running after its caller canceled"
	eventRanTwice    = "a function ran twice for one call"
)

// callChain calls a chain of three functions and cancels the call after q.CancelAfter. It sets no deadline, so the
// functions must learn of the cancellation from their callers.
func callChain(ctx context.Context, c *functions.Caller[chainCall, int], q request) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(q.CancelAfter, cancel).Stop()
	_, err := c.Call(ctx, chainCall{q.Command.ID, 2})
	return err
}
