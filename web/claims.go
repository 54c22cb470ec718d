package web

import (
	"context"
	"crypto/rand"
	"errors"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// claimTable tracks the jobs and locks that the node holds on behalf of clients, and releases them when their leases
// expire. It is safe for concurrent use.
type claimTable struct {
	server *server
	mu     sync.Mutex
	byID   map[string]*claim
}

// claim is a job or a lock that a client holds.
type claim struct {
	job   *collections.Job[collections.JSON, collections.JSON, collections.JSON] // nil for a lock
	lease *collections.Lease                                                     // nil for a job
	// grace is the time between the expiry of the lease and the call to release.
	grace time.Duration
	// release returns the job to its queue or releases the lock.
	release func(context.Context) error

	id         string            // random; known only to the client
	collection *cachedCollection // kept open while the claim exists
	timer      *time.Timer       // expires the claim after its lease and grace
}

const (
	maxClaims      = 10_000
	releaseTimeout = 10 * time.Second
)

// add registers a claim and returns its ID. If the table is full or ctx is done, add releases the claim and returns an
// error.
func (t *claimTable) add(ctx context.Context, c *call, cl *claim) (string, error) {
	cl.id, cl.collection = rand.Text(), c.collection
	t.mu.Lock()
	full := len(t.byID) >= maxClaims
	if !full && ctx.Err() == nil {
		if t.byID == nil {
			t.byID = make(map[string]*claim)
		}
		t.byID[cl.id] = cl
		c.handles.retain(cl.collection)
		cl.timer = time.AfterFunc(c.lease()+cl.grace, func() { t.server.spawn(func() { t.expire(cl) }) })
	}
	t.mu.Unlock()
	switch {
	case cl.timer != nil:
		return cl.id, nil
	case full:
		cl.abandon()
		return "", errorf(functions.ResourceExhausted, "too many jobs and locks held by clients: the limit is %d", maxClaims)
	default:
		cl.abandon()
		return "", context.Cause(ctx)
	}
}

func (cl *claim) abandon() {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	defer cancel()
	_ = cl.release(ctx) // If this fails, the lease expires.
}

func (t *claimTable) get(id string) *claim {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[id]
}

// extend restarts the lease of a claim. It returns false if the claim has expired or was removed.
func (t *claimTable) extend(cl *claim, lease time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byID[cl.id] == cl && cl.timer.Reset(lease+cl.grace)
}

// remove removes a claim without releasing it, and reports whether the claim was registered.
func (t *claimTable) remove(cl *claim) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byID[cl.id] != cl {
		return false
	}
	delete(t.byID, cl.id)
	cl.timer.Stop()
	t.server.handles.put(cl.collection)
	return true
}

func (t *claimTable) expire(cl *claim) {
	if t.remove(cl) {
		cl.abandon()
	}
}

// finish returns the response to a request that completed or released a claim with the result err. After an error other
// than ErrLost the claim stays registered, so that the client can retry.
func (t *claimTable) finish(cl *claim, err error) (response, error) {
	if err == nil || errors.Is(err, collections.ErrLost) {
		t.remove(cl)
	}
	if err != nil {
		return response{}, err
	}
	return response{value: outcome{OK: true}}, nil
}

// sweep releases all claims if all is set, which happens when the server closes. Until then, timers expire the claims.
func (t *claimTable) sweep(all bool) {
	if !all {
		return
	}
	t.mu.Lock()
	open := t.byID
	t.byID = nil
	t.mu.Unlock()
	var wg sync.WaitGroup
	for _, cl := range open {
		cl.timer.Stop()
		wg.Go(cl.abandon)
	}
	wg.Wait()
}
