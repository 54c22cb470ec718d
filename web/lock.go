package web

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// holder describes the current holder of a lock.
type holder struct {
	Held   bool   `json:"held"`
	Holder string `json:"holder,omitempty"` // node name; for an HTTP client, the name of its server
	Token  uint64 `json:"token,omitempty"`
}

// held is the response to a request that acquires or extends a lock.
type held struct {
	ID    string `json:"id"`       // identifies the lease in extend and release requests
	Token uint64 `json:"token"`    // fencing token, greater than all earlier tokens
	Lease int64  `json:"lease_ms"` // milliseconds; the lease started between request and response
}

// lockGrace is how long the server keeps a lock after its lease expires. It protects clients that count the lease from
// the arrival of the response, provided that the response takes less time than this.
const lockGrace = 2 * time.Second

func lockRoutes() []*route {
	return []*route{
		lockKind.listRoute(),
		{method: "GET", path: "api/locks/{name}", summary: "Show the holder of a lock", serve: showLock, response: holder{}, params: []param{strongParam, timeoutParam}},
		{method: "POST", path: "api/locks/{name}/acquire", summary: "Acquire a lock; responds with 409 if it does not become free in time", serve: acquire, response: held{}, claims: true,
			params: []param{leaseParam, waitParam, timeoutParam}},
		{method: "POST", path: "api/locks/{name}/leases/{id}/extend", summary: "Extend the lease of a lock", serve: extendLock, response: held{},
			params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: "api/locks/{name}/leases/{id}/release", summary: "Release a lock", serve: releaseLock, response: outcome{},
			params: []param{timeoutParam}},
	}
}

func showLock(ctx context.Context, c *call) (response, error) {
	l, err := openCollection[*collections.Lock](ctx, c, lockKind)
	if err != nil {
		return response{}, err
	}
	name, ok := l.Holder()
	return response{value: holder{Held: ok, Holder: name}}, nil
}

func acquire(ctx context.Context, c *call) (response, error) {
	l, err := openCollection[*collections.Lock](ctx, c, lockKind)
	if err != nil {
		return response{}, err
	}
	var lease *collections.Lease
	if wait := c.wait(); wait > 0 {
		waiting, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		lease, err = l.Acquire(waiting)
		if err != nil && waiting.Err() != nil && ctx.Err() == nil && l.Status().Online {
			err = nil // The lock did not become free in time.
		}
	} else {
		lease, _, err = l.TryAcquire(ctx)
	}
	switch {
	case err != nil:
		return response{}, err
	case lease == nil:
		by, _ := l.Holder()
		return response{}, errorf(functions.Aborted, "the lock %q is held by %s", c.collection.key.name, by)
	}
	id, err := c.claims.add(ctx, c, &claim{lease: lease, grace: lockGrace, release: lease.Release})
	if err != nil {
		return response{}, err
	}
	return response{value: held{id, lease.Token(), c.lease().Milliseconds()}}, nil
}

// lockClaim returns the claim for the lease ID in the path, or an error if the lock was lost.
func (c *call) lockClaim() (*claim, error) {
	cl := c.claims.get(c.pathParams["id"])
	if cl != nil && cl.lease != nil {
		select {
		case <-cl.lease.Done():
			c.claims.remove(cl)
		default:
			return cl, nil
		}
	}
	return nil, c.errLockLost()
}

func (c *call) errLockLost() error {
	return errorf(functions.Aborted, "the lock is lost: lease %.40q has expired, was released, or belongs to another server", c.pathParams["id"])
}

func extendLock(_ context.Context, c *call) (response, error) {
	cl, err := c.lockClaim()
	if err != nil {
		return response{}, err
	}
	if !c.claims.extend(cl, c.lease()) {
		return response{}, c.errLockLost()
	}
	return response{value: held{cl.id, cl.lease.Token(), c.lease().Milliseconds()}}, nil
}

func releaseLock(ctx context.Context, c *call) (response, error) {
	cl, err := c.lockClaim()
	if err != nil {
		return response{}, err
	}
	return c.claims.finish(cl, cl.lease.Release(ctx))
}
