package functions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions/internal/engine"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// When waits for conditions of a caller. Each method returns immediately if its condition already holds. It fails if
// ctx is done or the caller is closed.
type When struct{ inner *engine.Caller }

// When returns the conditions of the caller that a program can wait for.
func (c *Caller[Q, R]) When() *When { return &When{c.unary} }

// Online waits until an allowed node serves the function.
func (w *When) Online(ctx context.Context) error { return w.Available(ctx, 1) }

// Offline waits until no allowed node serves the function.
func (w *When) Offline(ctx context.Context) error {
	return w.wait(ctx, "no node serves the function", func(n int) bool { return n == 0 })
}

// Available waits until at least n allowed nodes serve the function.
func (w *When) Available(ctx context.Context, n int) error {
	return w.wait(ctx, fmt.Sprintf("%d nodes serve the function", n), func(have int) bool { return have >= n })
}

func (w *When) wait(ctx context.Context, what string, cond func(int) bool) error {
	for {
		peers, changed := w.inner.Candidates()
		switch {
		case w.inner.Closed():
			return ErrClosed
		case cond(len(peers)):
			return nil
		}
		if !chans.Wait(ctx, changed) {
			return fmt.Errorf("functions: wait until %s: %w", what, errors.Join(context.Cause(ctx), waitReasonError(w.inner)))
		}
	}
}

func waitReasonError(c *engine.Caller) error {
	if reason := c.WaitReason(); reason != "" {
		return errors.New(reason)
	}
	return nil
}

// Handlers returns the known nodes that serve the function and that the caller's options allow.
func (c *Caller[Q, R]) Handlers() []discovery.PeerInfo {
	peers, _ := c.unary.Candidates()
	return peers
}

// Status is the state of a caller.
type Status struct {
	Name     string
	Online   bool   // a handler accepts calls
	Reason   string // why no handler accepts calls; empty if Online is true
	Handlers []discovery.PeerInfo
	// Refused holds the reason for each handler that rejects this caller or whose ticket this caller rejects.
	Refused map[discovery.PeerID]error
	// Avoided holds the reason for each handler that receives few calls because it fails much more often than the
	// others, or is much slower. The callers of a function on one node share these observations.
	Avoided map[discovery.PeerID]error
}

// Status returns the state of the caller.
func (c *Caller[Q, R]) Status() Status {
	reason := cmp.Or(c.unary.WaitReason(), c.streams.WaitReason())
	refused := c.unary.Refusals()
	maps.Copy(refused, c.streams.Refusals())
	avoided := c.unary.Slow()
	maps.Copy(avoided, c.unary.Failing())
	return Status{Name: c.name, Online: reason == "", Reason: reason, Handlers: c.Handlers(), Refused: refused, Avoided: avoided}
}
