package web

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// This file runs the calls that address a collection.

// staleHeader marks the response to a stale read while no quorum is reachable.
const staleHeader = "Mosaik-Stale"

// staleTimeout limits a stale read that a request needs only for additional information.
const staleTimeout = 500 * time.Millisecond

// handleOf returns the client of the call's collection. H must be the client type of the route's kind.
func handleOf[H handle](c *call) H { return c.collection.Client.(H) }

// runOnCollection calls the route handler with the collection that the path names.
func (c *call) runOnCollection(ctx context.Context) (response, error) {
	deadline, policy := time.Now().Add(c.timeout()), c.quorumPolicy()
	if wait := c.params.wait(); wait > 0 {
		policy.waitEnd = time.Now().Add(max(wait, min(queryParam(c.params, "timeout", time.Duration(0)), maxTimeout)))
	}
	defer c.collection.release(&c.handles)
	res, err := c.attempt(ctx, deadline, policy)
	lacksQuorum := policy.stale && c.collection.isHeld() && !c.collection.Connection().Online
	if lacksQuorum && !c.isOffline(err) {
		c.w.Header().Set(staleHeader, "true")
		c.metrics.staleReads.Inc()
	}
	return res, err
}

// errTypesDeclared makes attempt repeat a call that has assumed a collection without types.
var errTypesDeclared = errors.New("the types of the collection have just been declared")

// attempt opens the collection and calls the route handler. It repeats the call once if the types have changed. A
// transfer may exceed the deadline while the collection is online.
func (c *call) attempt(ctx context.Context, deadline time.Time, policy quorumPolicy) (response, error) {
	if policy.stale {
		ctx = collections.WithStaleReads(ctx)
	}
	transferTime := c.transferTime()
	transferCtx, cancel := context.WithDeadline(ctx, deadline.Add(transferTime))
	defer cancel()
	ctx = transferCtx
	if transferTime > 0 {
		var cancelWaits context.CancelFunc
		ctx, cancelWaits = context.WithDeadline(ctx, deadline)
		defer cancelWaits()
	}
	for repeated := false; ; repeated = true {
		if err := c.openCollection(ctx, c.route.kind, c.pathParams["name"], policy); err != nil {
			return response{}, c.annotate(err, false)
		}
		stop := func() bool { return true }
		if reachable := c.collection.reachable(); policy.aborts(c.collection.cachedCollection) && reachable.Err() == nil {
			stop = context.AfterFunc(reachable, cancel)
		} else if !policy.waitEnd.IsZero() {
			stop = c.collection.onOutageAfter(policy.waitEnd, cancel)
		} else if transferTime > 0 {
			stop = c.collection.onOfflineAfter(deadline, cancel)
		}
		res, err := c.serveWithTypes(ctx, transferCtx)
		aborted := !stop()
		switch {
		case err == nil:
			return res, nil
		case repeated:
		case err == errTypesDeclared:
			continue
		case c.collection.hasStaleSchema(ctx, err):
			c.handles.retire(c.collection.cachedCollection)
			c.collection.release(&c.handles)
			continue
		}
		return response{}, c.annotate(err, aborted)
	}
}

// serveWithTypes reads the types of the open collection and calls the route handler with transferCtx. It repeats a read
// that has had to wait for memory.
func (c *call) serveWithTypes(ctx, transferCtx context.Context) (response, error) {
	if c.route.claims && c.heartbeat != 0 {
		c.collection.listeners.Add(1)
		defer c.collection.listeners.Add(-1)
	}
	if err := c.collection.loadTypes(ctx); err != nil {
		return response{}, err
	}
	for {
		res, err := c.serveOnce(transferCtx)
		rejected := c.results.hasRejected() // A page that the rejection has only shortened has no error.
		memory := c.results.rewind()
		if !rejected {
			return res, c.results.explain(err)
		}
		if err := memory.wait(ctx); err != nil {
			return response{}, err
		}
		delete(c.params, waitParam.name) // A long poll has found its result, and must not wait again with a reservation.
	}
}

// openCollection acquires c.collection, and waits until it can serve the call. The caller must release
// it, also after an error.
func (c *call) openCollection(ctx context.Context, k *kind, name string, policy quorumPolicy) error {
	if err := c.collection.acquire(ctx, &c.handles, k, name); err != nil {
		return err
	}
	cached := c.collection.cachedCollection
	if policy.stale && cached.wasOnline.Load() || cached.Connection().Online {
		return nil
	}
	waitsForQuorum := policy.waits(cached) // The result changes if the collection comes online just as the wait ends.
	wait, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(cached.reachable(), cancel)()
	switch err := cached.Online(wait); {
	case errors.Is(err, collections.ErrAccessDenied):
		return c.accessDenied(ctx, k, cached.key.name, err)
	case err == nil || wait.Err() == nil || ctx.Err() != nil:
		return err
	case policy.stale:
		return nil
	case !waitsForQuorum:
		return c.collection.offline(effectNone)
	case policy.waitEnd.IsZero():
		return cached.Online(ctx)
	}
	ctx, stop := context.WithDeadline(ctx, policy.waitEnd)
	defer stop()
	return cached.Online(ctx)
}

// accessDenied returns the error for a collection whose members do not accept this node.
func (s *server) accessDenied(ctx context.Context, k *kind, name string, cause error) error {
	if what := s.requiredCredentials(ctx, k, name); what != "" {
		return errorf(functions.PermissionDenied, "the %s %q requires %s, which this node lacks: use web.Collection, or the --collection flag of \"mosaik web\"", k.Name, name, what)
	}
	return errorf(functions.PermissionDenied, "%v", cause)
}

// noQuorum is the reason for an outage that has just ended.
const noQuorum = "no quorum was reachable"

// isOffline reports whether err, which annotate has returned, is due to an unreachable quorum.
func (c *call) isOffline(err error) bool {
	return err != nil && c.collection.isHeld() && toProblem(err).Code == codeName(functions.Unavailable) && c.baseCtx.Err() == nil
}

// annotate adds advice to a type error, and replaces a timeout with the reason why the collection is offline. aborted is
// set if the call was canceled because the quorum was lost.
func (c *call) annotate(err error, aborted bool) error {
	p := toProblem(err)
	interrupted := p.Code == codeName(functions.DeadlineExceeded) || p.Code == codeName(functions.Unavailable) || aborted && p.Code == codeName(functions.Canceled)
	switch {
	case c.collection.rejectedByStringType(&c.body, err):
		p.Message += stringTypeAdvice
		return p
	case !c.collection.isHeld() || !interrupted || isUnsupported(err):
		return err
	case c.baseCtx.Err() != nil:
		return &problem{Code: codeName(functions.Unavailable), Message: context.Cause(c.baseCtx).Error(), Effect: p.Effect}
	case aborted || !c.collection.Connection().Online:
		return c.collection.offline(p.Effect)
	default:
		return err
	}
}

// key returns the key in the path as JSON.
func (c *call) key() (collections.JSON, error) {
	return parseKey(c.collection.types.Keys, c.pathParams[keyParam])
}
