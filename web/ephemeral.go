package web

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// freeKeyInterval is how often a request that waits for a key checks whether the key still exists.
const freeKeyInterval = 200 * time.Millisecond

func ephemeralRoutes() []*route {
	return []*route{
		{method: "POST", path: "api/maps/{name}/{key}/ephemeral", summary: "Create an entry that is removed when its lease ends; responds with 409 if the key does not become free in time",
			serve: putEphemeral, request: anyValue{}, response: held{}, claims: true, params: []param{leaseParam, waitParam, timeoutParam}},
		{method: "POST", path: "api/maps/{name}/leases/{id}/update", summary: "Replace the value of an ephemeral entry, and keep its lease",
			serve: updateEphemeral, request: anyValue{}, response: outcome{}, params: []param{timeoutParam}},
		{method: "POST", path: "api/maps/{name}/leases/{id}/extend", summary: "Extend the lease of an ephemeral entry",
			serve: extendEphemeral, response: held{}, repeatable: true, params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: "api/maps/{name}/leases/{id}/release", summary: "Release the lease of an ephemeral entry, which removes the entry",
			serve: releaseEphemeral, response: outcome{}, params: []param{timeoutParam}},
	}
}

func putEphemeral(ctx context.Context, c *call) (response, error) {
	until := time.Now().Add(c.params.wait())
	key, value, err := c.keyAndValue(ctx)
	if err != nil {
		return response{}, err
	}
	m := handleOf[*jsonMap](c)
	for {
		token, ok, err := m.PutLeased(ctx, key, value, c.params.lease()+lockGrace)
		switch {
		case err != nil:
			return response{}, grantError(err)
		case ok:
			return c.params.heldResponse(token), c.releaseIfAbandoned(ctx, func(ctx context.Context) error { return m.ReleaseLease(ctx, token) })
		case !time.Now().Before(until):
			return response{}, errorf(functions.Aborted, "the map %q already has the key %.80s", c.collection.key.name, key)
		}
		if err := awaitFreeKey(ctx, c, key, until); err != nil {
			return response{}, err
		}
	}
}

// awaitFreeKey waits until a key is absent or the time has come. It only reads, so waiting adds nothing to the Raft log.
func awaitFreeKey(ctx context.Context, c *call, key collections.JSON, until time.Time) error {
	for exists := true; exists && time.Now().Before(until); {
		c.results.release() // The existing value is not part of the response.
		var err error
		select {
		case <-time.After(min(freeKeyInterval, time.Until(until))):
			_, exists, err = handleOf[*jsonMap](c).Get(ctx, key)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		if err != nil {
			return fmt.Errorf("%w: %w", collections.ErrNotApplied, err)
		}
	}
	return nil
}

func updateEphemeral(ctx context.Context, c *call) (response, error) {
	value, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	token := collections.LeaseToken(c.pathParams["id"])
	return response{value: outcome{OK: true}}, ephemeralError(token, handleOf[*jsonMap](c).UpdateLeased(ctx, token, value))
}

func extendEphemeral(ctx context.Context, c *call) (response, error) {
	token := collections.LeaseToken(c.pathParams["id"])
	return c.params.heldResponse(token), ephemeralError(token, handleOf[*jsonMap](c).ExtendLease(ctx, token, c.params.lease()+lockGrace))
}

func releaseEphemeral(ctx context.Context, c *call) (response, error) {
	token := collections.LeaseToken(c.pathParams["id"])
	return response{value: outcome{OK: true}}, ephemeralError(token, handleOf[*jsonMap](c).ReleaseLease(ctx, token))
}

// ephemeralError explains the loss of a lease.
func ephemeralError(token collections.LeaseToken, err error) error {
	if !errors.Is(err, collections.ErrLost) {
		return err
	}
	return errorf(functions.Aborted, "the entry is lost: lease %.40q has expired or was released, or the entry was overwritten or deleted", token).asFinal()
}
