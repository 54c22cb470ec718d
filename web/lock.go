package web

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// holder says who has a lock.
type holder struct {
	Held   bool   `json:"held"`
	Holder string `json:"holder,omitempty"` // name of the node; for clients of the interface it is that of their server
	Token  uint64 `json:"token,omitempty"`
}

// held is a lock that a client has got.
type held struct {
	ID    string `json:"id"`       // for the requests that keep and free it
	Token uint64 `json:"token"`    // higher than that of all holders before
	Lease int64  `json:"lease_ms"` // in milliseconds; it began between the request and this response
}

// lockGrace is how long the server keeps a lock after its lease. It protects clients that count the lease from the arrival
// of the response, provided that the response takes less time than this.
const lockGrace = 2 * time.Second

func lockRoutes() []*route {
	return []*route{
		lockKind.list(),
		{method: "GET", path: "api/locks/{name}", does: "Show who holds a lock", serve: showLock, gives: holder{}, params: []param{strongParam, timeoutParam}},
		{method: "POST", path: "api/locks/{name}/acquire", does: "Take a lock: 409 if it is not free in time", serve: acquire, gives: held{}, claims: true,
			params: []param{leaseParam, waitParam, timeoutParam}},
		{method: "POST", path: "api/locks/{name}/leases/{id}/extend", does: "Keep a lock for longer", serve: extendLock, gives: held{},
			params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: "api/locks/{name}/leases/{id}/release", does: "Free a lock", serve: releaseLock, gives: outcome{},
			params: []param{timeoutParam}},
	}
}

func showLock(ctx context.Context, c *call) (answer, error) {
	l, err := open[*collections.Lock](ctx, c, lockKind)
	if err != nil {
		return answer{}, err
	}
	name, ok := l.Holder()
	return answer{value: holder{Held: ok, Holder: name}}, nil
}

func acquire(ctx context.Context, c *call) (answer, error) {
	l, err := open[*collections.Lock](ctx, c, lockKind)
	if err != nil {
		return answer{}, err
	}
	var lease *collections.Lease
	if wait := c.wait(); wait > 0 {
		waiting, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		lease, err = l.Acquire(waiting)
		if err != nil && waiting.Err() != nil && ctx.Err() == nil && l.Status().Online {
			err = nil // it was not free in time
		}
	} else {
		lease, _, err = l.TryAcquire(ctx)
	}
	switch {
	case err != nil:
		return answer{}, err
	case lease == nil:
		by, _ := l.Holder()
		return answer{}, failf(functions.Aborted, "the lock %q is held by %s", c.opened.place.name, by)
	}
	id, err := c.claims.add(ctx, c, &claim{lease: lease, grace: lockGrace, end: lease.Release})
	if err != nil {
		return answer{}, err
	}
	return answer{value: held{id, lease.Token(), c.lease().Milliseconds()}}, nil
}

// leased returns the lock in the path, which the client has.
func (c *call) leased() (*claim, error) {
	x := c.claims.get(c.parts["id"])
	if x != nil && x.lease != nil {
		select {
		case <-x.lease.Done():
			c.claims.remove(x)
		default:
			return x, nil
		}
	}
	return nil, c.lostLock()
}

func (c *call) lostLock() error {
	return failf(functions.Aborted, "the lock is lost: its lease %.40q has ended, it was released, or another server has it", c.parts["id"])
}

func extendLock(_ context.Context, c *call) (answer, error) {
	x, err := c.leased()
	if err != nil {
		return answer{}, err
	}
	if !c.claims.extend(x, c.lease()) {
		return answer{}, c.lostLock()
	}
	return answer{value: held{x.id, x.lease.Token(), c.lease().Milliseconds()}}, nil
}

func releaseLock(ctx context.Context, c *call) (answer, error) {
	x, err := c.leased()
	if err != nil {
		return answer{}, err
	}
	return c.claims.endWith(x, x.lease.Release(ctx))
}
