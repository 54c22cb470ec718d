package web

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// This file serves collections.Step. The server keeps no state for a handler, so each write names the handler's lease.

var (
	claimParam     = param{"claim", stringParam, "Makes the write a step, which happens once and gives every retry its first response. It is the path of the handler's lease: queues/NAME/jobs/ID, logs/NAME/workers/GROUP/jobs/ID or logs/NAME/cursors/CURSOR/leases/ID. An Idempotency-Key is then ignored."}
	firstTimeParam = param{"first_time", stringParam, "Time of the first item of a step's batch."}
	itemTimeParam  = param{"item_time", stringParam, "Time of the item that a worker group has delivered. Its steps and its stable ID require it."}
	strictParam    = param{"strict", boolParam, "Has no effect. The clients of v0.15 send it."}
	updateParam    = param{"update", boolParam, "The step belongs to a compare-and-swap loop: a failed precondition is not its outcome, and the response has the value that the step has written."}
)

// stableID is the JSON form of the result of [collections.Job.ID].
type stableID struct {
	StableID string `json:"stable_id"`
}

const stableIDSummary = "Return an ID that is the same in all attempts of a job, and differs for every other job"

func getStableID(ctx context.Context, c *call) (response, error) {
	attempt, err := attemptOf(ctx, c)
	if err != nil {
		return response{}, err
	}
	id, err := attempt.ID(ctx)
	return response{value: stableID{id}}, err
}

// attemptOf returns the attempt of the lease in the path of a call.
func attemptOf(ctx context.Context, c *call) (_ clientopt.Attempt, err error) {
	_, token := c.pathParams.jobID()
	d := clientopt.Delivery{Token: string(token)}
	switch {
	case c.pathParams["cursor"] != "":
		var firstErr, lastErr error
		d.Token = c.pathParams["id"]
		d.First, d.Last, err = c.params.batchOffsets()
		d.FirstTime, firstErr = c.params.itemTime(firstTimeParam)
		d.LastTime, lastErr = c.params.itemTime(lastTimeParam)
		err = cmp.Or(err, firstErr, lastErr)
	case c.params.hasAny(firstOffsetParam, lastOffsetParam, firstTimeParam, lastTimeParam):
		err = invalidf(claimParam.name, "the parameters of a batch require the lease of a cursor")
	case c.route.kind == logKind:
		d.LastTime, err = c.params.itemTime(itemTimeParam)
	}
	if err != nil {
		return nil, err
	}
	return jsoncollection.BackendOf(c.collection.Client).AttemptOf(ctx, d)
}

// identifyStep is identifyWrite for a step. It sets c.dedup.stepKey, and acquires c.stepSource. The client needs the
// access with which it could extend the lease.
func identifyStep(ctx context.Context, c *call) (context.Context, error) {
	if !c.params.hasAny(stepParam) || c.params.hasAny(sourceParam, sequenceParam, previousParam) {
		return nil, invalidf(claimParam.name, "the parameter claim requires step, and excludes source, sequence and previous")
	}
	route, pathParams, err := c.findRoute(http.MethodPost, "api/"+queryParam(c.params, claimParam.name, "")+"/extend", nil)
	if err != nil || pathParams["id"] == "" || route.kind != queueKind && route.kind != logKind {
		return nil, invalidf(claimParam.name, "claim must be the path of a job or of the lease of a cursor, such as queues/NAME/jobs/ID")
	}
	source := &call{server: c.server, http: c.http, route: route, pathParams: pathParams, params: c.params}
	if err := c.ticketGate.check(route, pathParams, c.http.URL); err != nil {
		return nil, err
	}
	if err := source.checkScope(); err != nil {
		return nil, err
	}
	err = source.openCollection(ctx, route.kind, pathParams["name"], source.quorumPolicy())
	c.stepSource = source.collection
	if err != nil {
		return nil, source.annotate(err, false)
	}
	attempt, err := attemptOf(ctx, source)
	if err != nil {
		return nil, err
	}
	step := queryParam(c.params, stepParam.name, "")
	// A step ignores the fingerprint, but writeid.Tentative requires one.
	ctx, c.dedup.stepKey, err = attempt.BindStep(writeid.WithFingerprint(ctx, 0), step)
	return ctx, err
}

// withFirstValue corrects the result of a write that reports the request body, because the retry of a step may have another body.
func withFirstValue(ctx context.Context, c *call, o writeResult, err error) (writeResult, error) {
	if err != nil || !o.OK || !o.Duplicate || o.Value == "" || !c.params.isStep() {
		return o, err
	}
	first, _, err := c.dedup.skipWrite(ctx, &c.collection)
	o.Value = first.Value
	return o, err
}

// notJSON cannot be encoded. An Update whose function returns it writes nothing, and fails unless its step has an outcome.
const notJSON collections.JSON = "!"

// updateEntry serves a write with updateParam.
func updateEntry(ctx context.Context, c *call, key, value collections.JSON) (response, error) {
	etags, ifAbsent := c.http.Header["If-Match"], c.http.Header.Get("If-None-Match") == "*"
	if ifAbsent == (etags != nil) || c.params.hasAny(ttlParam) {
		return response{}, invalidf(updateParam.name, `update requires either If-Match or "If-None-Match: *", and excludes ttl`)
	}
	conflict := false
	o, err := handleOf[*jsonMap](c).Update(ctx, key, func(old collections.JSON, exists bool) (collections.JSON, bool) {
		conflict = exists == ifAbsent || exists && !listsETag(etags, etagOf(old))
		if conflict {
			return notJSON, true
		}
		return value, true
	})
	if conflict && errors.Is(err, codec.ErrValue) {
		p := preconditionFailed(key, "the value has changed")
		p.final = false
		return response{}, p
	}
	return writeResponse(o, err)
}

// isStep reports whether the write is a step of a handler.
func (q queryValues) isStep() bool { return q.hasAny(claimParam) }
