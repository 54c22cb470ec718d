package web

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// holder describes the current holder of a lock.
type holder struct {
	Held   bool   `json:"held"`
	Holder string `json:"holder,omitempty"` // node name; for an HTTP client, the name of the server that granted the lease
	Token  uint64 `json:"token,omitempty"`
}

// held is the response to a request that acquires or extends a lock or an ephemeral entry.
type held struct {
	ID    string `json:"id"`       // identifies the lease in extend and release requests
	Token uint64 `json:"token"`    // fencing token, greater than all earlier tokens
	Lease int64  `json:"lease_ms"` // milliseconds; the lease started between request and response
}

// keyHolder is a held key of a keyed lock.
type keyHolder struct {
	Key    string `json:"key"`
	Holder string `json:"holder"`
}

// holders is one page of a keyed lock.
type holders struct {
	Holders []keyHolder         `json:"holders"`
	Next    *string             `json:"next,omitempty"` // value for the after parameter; nil on the last page
	Version collections.Version `json:"version"`
}

const lockGrace = jsoncollection.LeaseMargin

var (
	keepPlaceParam = param{"keep_place", boolParam, "Announces a further request if the wait ends. The response 409 then has the place among the waiters."}
	placeParam     = param{"place", uint64Param, "Continues a wait at the place from the previous response."}
)

func lockRoutes() []*route {
	read, acquiring := []param{strongParam, timeoutParam}, []param{leaseParam, waitParam, keepPlaceParam, placeParam, timeoutParam}
	all := []*route{
		lockKind.listRoute(),
		{method: "GET", path: "api/locks/{name}", summary: "Show the holder of a lock", serve: showLock, response: holder{}, params: read},
		{method: "POST", path: "api/locks/{name}/acquire", summary: "Acquire a lock; responds with 409 if it does not become free in time", serve: acquire, response: held{}, claims: true, params: acquiring},
		keyedLockKind.listRoute(),
		{method: "GET", path: "api/keyedlocks/{name}", summary: "List the held keys in order", serve: listHolders, response: holders{},
			params: []param{prefixParam, afterParam, limitParam, strongParam, timeoutParam}},
		{method: "GET", path: "api/keyedlocks/{name}/{key}", summary: "Show the holder of a key", serve: showLock, response: holder{}, params: read},
		{method: "POST", path: "api/keyedlocks/{name}/{key}/acquire", summary: "Acquire a key; responds with 409 if it does not become free in time", serve: acquire, response: held{},
			claims: true, params: acquiring},
	}
	for _, k := range []*kind{lockKind, keyedLockKind} {
		lease := "api/" + k.path + "/{name}/leases/{id}"
		all = append(all,
			&route{method: "POST", path: lease + "/extend", summary: "Extend the lease of a lock", serve: extendLock, response: held{}, repeatable: true, params: []param{leaseParam, timeoutParam}},
			&route{method: "POST", path: lease + "/release", summary: "Release a lock", serve: releaseLock, response: outcome{}, params: []param{timeoutParam}})
	}
	return all
}

// locker has the methods of a lock, or of one key of a keyed lock.
type locker interface {
	Holder(context.Context) (string, bool, error)
	AcquireLease(ctx context.Context, lease, wait time.Duration) (collections.LeaseToken, bool, error)
	ExtendLease(context.Context, collections.LeaseToken, time.Duration) error
	ReleaseLease(context.Context, collections.LeaseToken) error
}

// keyLocker implements locker for one key of a keyed lock.
type keyLocker struct {
	*collections.KeyedLockClient
	key string
}

func (l keyLocker) Holder(ctx context.Context) (string, bool, error) {
	return l.KeyedLockClient.Holder(ctx, l.key)
}

func (l keyLocker) AcquireLease(ctx context.Context, lease, wait time.Duration) (collections.LeaseToken, bool, error) {
	return l.KeyedLockClient.AcquireLease(ctx, l.key, lease, wait)
}

// maxLockKey is the limit of [collections.KeyedLock] on the size of a key, in bytes.
const maxLockKey = 4096

// locker returns the lock that the call addresses.
func (c *call) locker() (locker, error) {
	if c.route.kind == lockKind {
		return handleOf[*collections.LockClient](c), nil
	}
	key := c.pathParams[keyParam]
	if len(key) > maxLockKey {
		return nil, invalidf(keyParam, "the key has %d bytes, at most %d are allowed", len(key), maxLockKey)
	}
	_, err := jsonString(key)
	return keyLocker{handleOf[*collections.KeyedLockClient](c), key}, err
}

func showLock(ctx context.Context, c *call) (response, error) {
	l, err := c.locker()
	if err != nil {
		return response{}, err
	}
	name, ok, err := l.Holder(ctx)
	return response{value: holder{Held: ok, Holder: name}}, err
}

func listHolders(ctx context.Context, c *call) (response, error) {
	query := collections.PageQuery[string]{Limit: c.params.limit()}
	if after, ok := c.params[afterParam.name].(string); ok {
		query.After = &after
	}
	if prefix := queryParam(c.params, prefixParam.name, ""); prefix != "" {
		query.Prefix = &prefix
	}
	page, err := handleOf[*collections.KeyedLockClient](c).Page(ctx, query)
	out := holders{Holders: []keyHolder{}, Version: page.Version}
	for _, x := range page.Items {
		out.Holders = append(out.Holders, keyHolder{x.Key, x.Value})
	}
	if page.More {
		out.Next = &page.Items[len(page.Items)-1].Key
	}
	return response{value: out}, err
}

func acquire(ctx context.Context, c *call) (response, error) {
	l, err := c.locker()
	if err != nil {
		return response{}, err
	}
	place := clientopt.Place{Turn: queryParam(c.params, placeParam.name, uint64(0)), Keep: queryParam(c.params, keepPlaceParam.name, false)}
	token, ok, err := l.AcquireLease(clientopt.WithPlace(ctx, &place), c.params.lease()+lockGrace, c.params.wait())
	if err != nil {
		return response{}, grantError(err)
	}
	if !ok {
		p := c.collection.key.heldError(ctx, l, c.pathParams)
		if place.Keep && place.Turn != 0 {
			p.Place = strconv.FormatUint(place.Turn, 10)
		}
		return response{}, p
	}
	if err := c.releaseIfAbandoned(ctx, func(ctx context.Context) error { return l.ReleaseLease(ctx, token) }); err != nil {
		return response{}, err
	}
	return c.params.heldResponse(token), nil
}

// heldError returns the error for a lock that was not granted in time.
func (k collectionKey) heldError(ctx context.Context, l locker, path pathValues) *problem {
	what := k.kind + " " + strconv.Quote(k.name)
	if key, keyed := path[keyParam]; keyed {
		what = fmt.Sprintf("key %.80q of the %s", key, what)
	}
	if by, _, _ := l.Holder(collections.WithStaleReads(ctx)); by != "" {
		return errorf(functions.Aborted, "the %s is held by %s", what, by)
	}
	return errorf(functions.Aborted, "the %s is held, or another caller is waiting for it", what)
}

func (q queryValues) heldResponse(token collections.LeaseToken) response {
	return response{value: held{string(token), token.FencingToken(), q.lease().Milliseconds()}}
}

// grantError explains the loss of a job or a lock that an earlier attempt with the same idempotency key was granted.
func grantError(err error) error {
	if !errors.Is(err, collections.ErrLost) {
		return err
	}
	return errorf(functions.Aborted, "the lease that was granted to this Idempotency-Key has ended; use a new key").asFinal()
}

// releaseTimeout limits how long the server tries to release what it cannot deliver.
const releaseTimeout = 2 * time.Second

// releaseIfAbandoned releases a job or a lock that was granted after its request was canceled, and returns the cause of
// the cancellation. If the collection stores the idempotency key, the grant belongs to the client's other attempts.
func (c *call) releaseIfAbandoned(ctx context.Context, release func(context.Context) error) error {
	if c.dedup.keyed || c.http.Context().Err() == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout+c.allowance())
	defer cancel()
	_ = release(ctx) // If this fails, the lease expires.
	return context.Cause(c.http.Context())
}

// lockError explains the loss of the lease in the path.
func (v pathValues) lockError(err error) error {
	if !errors.Is(err, collections.ErrLost) {
		return err
	}
	return errorf(functions.Aborted, "the lock is lost: lease %.40q has expired or was released", v["id"]).asFinal()
}

func extendLock(ctx context.Context, c *call) (response, error) {
	l, _ := c.locker() // The path has no key.
	token := collections.LeaseToken(c.pathParams["id"])
	return c.params.heldResponse(token), c.pathParams.lockError(l.ExtendLease(ctx, token, c.params.lease()+lockGrace))
}

func releaseLock(ctx context.Context, c *call) (response, error) {
	l, _ := c.locker() // The path has no key.
	return response{value: outcome{OK: true}}, c.pathParams.lockError(l.ReleaseLease(ctx, collections.LeaseToken(c.pathParams["id"])))
}
