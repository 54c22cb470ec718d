package client

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/routing"
)

// attemptWithSpares is attemptChecked at the member of v. If the disk or the memory of that member is full, it sends a write
// that adds data to the other members. It leaves a member only after an attempt that had no effect. If no member accepts the
// write, it returns the rejection of the client's own member.
func (cl *Client) attemptWithSpares(ctx context.Context, v *routing.View, x exchange.Exchange, mode exchange.CallMode, each func() bool) error {
	// Without deduplication, only one member's order keeps a write that has timed out from taking effect after the next write.
	if mode == exchange.CallWriteOnce || !cl.mayUseSpares(v.Route, x) {
		return cl.attemptChecked(ctx, v.Route, x, mode, each)
	}
	own := v.Route
	var ownRejection error
	var tried []*remote.Session // nil stands for the local replica
	for r := nextRoute(own, v.Spares, nil); r != nil; r = cl.awaitNextRoute(ctx, own, tried) {
		err := cl.attemptChecked(ctx, r, x, mode, each)
		if err == nil || r == own && !fault.IsFull(err) {
			return err
		}
		rejected, unknown := classify(err)
		if rejected && !fault.IsFull(err) || ctx.Err() != nil {
			return err
		}
		cl.router.Avoid(r)
		if unknown { // repeat decides whether the write may be repeated
			return err
		}
		if r == own {
			ownRejection = err
		}
		tried = append(tried, r.Session)
	}
	return ownRejection
}

// mayUseSpares reports whether x is a write that may go to another member than the member of own.
func (cl *Client) mayUseSpares(own *routing.Route, x exchange.Exchange) bool {
	// An HTTP server reports the shortage of its own node, and its callers choose another server.
	if cl.passive && own.Local != nil {
		return false
	}
	w, isWrite := x.(*exchange.Write)
	return isWrite && slices.ContainsFunc(w.Commands, func(cmd replica.Command) bool { return cmd.AddsData() })
}

// nextRoute returns the best route whose session is not in tried, or nil. Avoided members come last. They are still tried,
// so that writes resume as soon as any member has space.
func nextRoute(own *routing.Route, spares []*routing.Route, tried []*remote.Session) (next *routing.Route) {
	if !slices.Contains(tried, own.Session) {
		next = own
	}
	for _, spare := range spares {
		// A spare has the session of own if the router has switched to its member.
		untried := spare.Session != own.Session && !slices.Contains(tried, spare.Session)
		if untried && (next == nil || next.Avoided() && !spare.Avoided()) {
			next = spare
		}
	}
	return next
}

// awaitNextRoute is nextRoute, but waits while the router is opening spare routes. It returns nil only if own has been tried.
func (cl *Client) awaitNextRoute(ctx context.Context, own *routing.Route, tried []*remote.Session) (next *routing.Route) {
	// A dead member must not use up the deadline, or the caller would get a timeout instead of the rejection.
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	// If the call is canceled or the client is closed, stream reports that.
	_, _ = cl.router.AwaitView(ctx, func(v *routing.View) bool {
		spares := v.Spares
		if v.Route != own && v.Online() {
			spares = append([]*routing.Route{v.Route}, spares...)
		}
		next = nextRoute(own, spares, tried)
		return next != nil || v.SparesSettled || !v.Online()
	})
	if next == nil { // AwaitView does not call the function of a closed client
		return nextRoute(own, nil, tried)
	}
	return next
}
