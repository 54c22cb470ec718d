package web

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/input"
)

// queued is an entry of a queue. See [collections.JobInfo].
type queued struct {
	Priority json.RawMessage `json:"priority"`
	Key      json.RawMessage `json:"key"`
	Value    json.RawMessage `json:"value"`
	State    string          `json:"state,omitempty"` // ready, delayed, taken or failed
	Attempts int             `json:"attempts,omitempty"`
	Worker   string          `json:"worker,omitempty"`
	Until    time.Time       `json:"until,omitzero"`

	// Only a managed queue records the following fields.
	Enqueued  time.Time `json:"enqueued,omitzero"`
	LastError string    `json:"last_error,omitempty"`
	FailedAt  time.Time `json:"failed_at,omitzero"`
}

// jobs is one page of a queue.
type jobs struct {
	Entries []queued            `json:"entries"`
	Next    string              `json:"next,omitempty"` // value for the after parameter; empty on the last page
	Version collections.Version `json:"version"`
}

// job is an entry that a client has claimed.
type job struct {
	ID string `json:"id"` // identifies the job in the paths below jobs
	queued
	Attempt int   `json:"attempt"`
	Lease   int64 `json:"lease_ms"` // milliseconds; the lease started between request and response
	// Trace is the trace context of the push. It is zero unless the queue is managed.
	Trace traceContext `json:"trace,omitzero"`
}

var (
	priorityParam = param{"priority", stringParam, "Entries with a higher priority are dequeued first. The default is 0."}
	delayParam    = param{"delay", durationParam, "Delay before the entry becomes ready."}
	leaseParam    = param{"lease", durationParam, "Duration of the lease. The default is 30s and the maximum is 1h."}
	waitParam     = param{"wait", durationParam, "How long to wait for a job or for the lock. The default is not to wait, and the maximum is 5m."}
)

const (
	minLease     = 100 * time.Millisecond // the minimum that package collections accepts
	defaultLease = 30 * time.Second
	maxLease     = time.Hour
)

var jobStates = []string{collections.JobReady.String(), collections.JobDelayed.String(), collections.JobTaken.String(), collections.JobFailed.String()}

func queueRoutes() []*route {
	wait := []param{timeoutParam}
	push := []param{priorityParam, delayParam, timeoutParam}
	return []*route{
		queueKind.listRoute(),
		{method: "GET", path: "api/queues/{name}", summary: "List entries in dequeue order", serve: listQueue, response: jobs{},
			params: []param{{"after", intParam, "Number of entries to skip. Pass the next field of the previous page."}, {"state", stringParam, "Return only entries in this state: ready, delayed, taken or failed."}, limitParam, strongParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}", summary: "Enqueue the request body under a random key; requires string keys", serve: pushNew, request: anyValue{}, response: pushed{}, forwardsTrace: true, params: push},
		{method: "GET", path: "api/queues/{name}/{key}", summary: "Read the value of a key", serve: getQueued, response: anyValue{}, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/queues/{name}/{key}", summary: "Add or replace the entry for a key", serve: pushEntry, request: anyValue{}, response: outcome{}, conditional: true, forwardsTrace: true, params: push},
		{method: "DELETE", path: "api/queues/{name}/{key}", summary: "Remove an entry", serve: removeQueued, response: outcome{}, conditional: true, params: wait},
		{method: "POST", path: "api/queues/{name}/clear", summary: "Remove all entries", serve: clearHandler[*jsonQueue](queueKind), response: outcome{}, params: wait},
		{method: "POST", path: "api/queues/{name}/take", summary: "Claim the first ready entry as a job; responds with 204 if none is ready", serve: takeJob, response: job{}, noContent: "No entry is ready", claims: true,
			params: []param{leaseParam, waitParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/done", summary: "Complete a job, which removes it from the queue", serve: doneJob, response: outcome{}, params: wait},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/return", summary: "Release a job so that it can be claimed again", serve: returnJob, response: outcome{}, params: []param{delayParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/fail", summary: "Report a failed attempt with the error message in the body; a managed queue applies its retry policy, and other queues release the job", serve: failJob, request: stringValue{}, response: outcome{},
			params: []param{{"permanent", boolParam, "Make the job a dead letter without further attempts. This makes the queue managed."}, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/snooze", summary: "Postpone a job without counting the attempt", serve: snoozeJob, response: outcome{}, params: []param{delayParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/extend", summary: "Extend the lease of a job", serve: extendJob, response: outcome{}, params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/{key}/retry", summary: "Make a failed (dead-letter) or delayed entry ready", serve: retryQueued, response: outcome{}, params: wait},
	}
}

func listQueue(ctx context.Context, c *call) (response, error) {
	q, err := openCollection[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return response{}, err
	}
	out, skip := jobs{Entries: []queued{}, Version: q.Version()}, queryParam(c, "after", 0)
	limit := min(queryParam(c, "limit", defaultLimit), maxLimit)
	state := queryParam(c, "state", "")
	if state != "" && !slices.Contains(jobStates, state) {
		return response{}, invalidf("state", "unknown state %.40q; use one of %s", state, strings.Join(jobStates, ", "))
	}
	size, n := 0, 0
	for j := range q.Jobs() {
		if n++; n <= skip || state != "" && j.State.String() != state {
			continue
		}
		if len(out.Entries) >= limit || size > maxPageBytes {
			out.Next = strconv.Itoa(n - 1)
			break
		}
		e := queuedOf(j.Entry)
		e.State, e.Attempts, e.Worker, e.Until = j.State.String(), j.Attempts, j.Worker, j.Until
		e.Enqueued, e.LastError, e.FailedAt = j.Enqueued, j.LastError, j.FailedAt
		out.Entries = append(out.Entries, e)
		size += len(e.Key) + len(e.Value) + len(e.LastError)
	}
	return response{value: out}, nil
}

func queuedOf(e jsonEntry) queued {
	return queued{Priority: rawJSON(e.Priority), Key: rawJSON(e.Key), Value: rawJSON(e.Value)}
}

// getFromQueue implements kind.get.
func getFromQueue(h handle, key collections.JSON) (version collections.Version, value collections.JSON) {
	q := h.(*jsonQueue)
	version = readAtVersion(h, func() {
		value = ""
		if v, ok := q.Get(key); ok {
			if p, ok := q.Priority(key); ok {
				value = queueEventValue(p, v)
			}
		}
	})
	return version, value
}

// queueEventValue encodes the priority and value of an entry for an event.
func queueEventValue(priority, value collections.JSON) collections.JSON {
	return `{"priority":` + priority + `,"value":` + value + `}`
}

func getQueued(ctx context.Context, c *call) (response, error) {
	q, err := openCollection[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return response{}, err
	}
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	v, ok := q.Get(key)
	if !ok {
		return response{}, c.keyNotFound(key)
	}
	return response{value: rawJSON(v), etag: etagOf(v)}, nil
}

func pushNew(ctx context.Context, c *call) (response, error) {
	c.pathParams[keyParam] = rand.Text()
	a, err := pushEntry(ctx, c)
	if err == nil {
		a.value = pushed{a.value.(outcome), c.pathParams[keyParam]}
	}
	return a, err
}

// pushed is the response to a push with a generated key.
type pushed struct {
	outcome
	Key string `json:"key"`
}

func pushEntry(ctx context.Context, c *call) (response, error) {
	q, err := openCollection[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return response{}, err
	}
	key, value, err := c.keyAndValue(ctx)
	if err != nil {
		return response{}, err
	}
	priority, err := parseKey(c.schema().Priorities, queryParam(c, "priority", "0"))
	if err != nil {
		return response{}, err
	}
	return c.writeQueueEntry(ctx, q, key, func(ctx context.Context, q *jsonQueue) (writeResult, error) {
		if delay := queryParam(c, "delay", time.Duration(0)); delay > 0 {
			return q.PushAfter(ctx, delay, priority, key, value)
		}
		return q.Push(ctx, priority, key, value)
	})
}

func removeQueued(ctx context.Context, c *call) (response, error) {
	q, err := openCollection[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return response{}, err
	}
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	return c.writeQueueEntry(ctx, q, key, func(ctx context.Context, q *jsonQueue) (writeResult, error) { return q.Remove(ctx, key) })
}

// writeQueueEntry applies change to the entry for key, subject to the request's preconditions.
func (c *call) writeQueueEntry(ctx context.Context, q *jsonQueue, key collections.JSON, change func(context.Context, *jsonQueue) (writeResult, error)) (response, error) {
	writeIf := func(holds func(collections.JSON, bool) bool) (o writeResult, err error) {
		version, err := q.Tx(ctx, func(ctx context.Context, q *jsonQueue) error {
			if o = (writeResult{}); !holds(q.Get(key)) {
				return nil
			}
			if o, err = change(ctx, q); err == nil {
				o.OK = true
			}
			return err
		})
		o.Version = version
		return o, err
	}
	w := &writeOp{
		key: key, load: func() (collections.JSON, bool) { return q.Get(key) },
		always:  func() (writeResult, error) { return change(ctx, q) },
		ifEqual: func(old collections.JSON) (writeResult, error) { return writeIf(equals(old)) },
	}
	if c.http.Method != http.MethodDelete {
		w.ifAbsent = func() (writeResult, error) {
			return writeIf(func(_ collections.JSON, exists bool) bool { return !exists })
		}
	}
	return c.conditionalWrite(ctx, q, w)
}

func retryQueued(ctx context.Context, c *call) (response, error) {
	q, err := openCollection[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return response{}, err
	}
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	return writeResponse(q.Retry(ctx, key))
}

// lease returns the lease duration that the client requested.
func (c *call) lease() time.Duration { return min(queryParam(c, "lease", defaultLease), maxLease) }

// jobGrace is how long after its lease expires a client can still complete a job that no other worker has claimed.
const jobGrace = time.Minute

// minTakeWait is the time allowed for claiming a ready job, even if the client asked for a shorter wait.
const minTakeWait = 2 * time.Second

func takeJob(ctx context.Context, c *call) (response, error) {
	q, err := openCollection[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return response{}, err
	}
	wait := c.wait()
	deadline := time.Now().Add(wait)
	if wait < minTakeWait {
		if err := q.Strong(ctx); err != nil { // Make recently added entries visible.
			return response{}, err
		}
		if hasReady(q) {
			deadline = time.Now().Add(minTakeWait)
		} else if time.Until(deadline) <= 0 {
			return response{}, nil
		}
	}
	waiting, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	j, err := q.Take(waiting, c.lease())
	if err != nil {
		if waiting.Err() != nil && ctx.Err() == nil && q.Status().Online {
			return response{}, nil
		}
		return response{}, err
	}
	cl := &claim{job: j, grace: jobGrace, release: func(ctx context.Context) error { return j.Return(ctx, 0) }}
	id, err := c.claims.add(ctx, c, cl)
	if err != nil {
		return response{}, err
	}
	out := job{ID: id, queued: queuedOf(j.Entry()), Attempt: j.Attempt(), Lease: c.lease().Milliseconds()}
	out.Enqueued, out.LastError, out.Trace = j.Enqueued(), j.LastError(), traceContextOf(j.TraceContext(context.Background()))
	return response{value: out}, nil
}

func hasReady(q *jsonQueue) bool {
	for j := range q.Jobs() {
		if j.State == collections.JobReady {
			return true
		}
	}
	return false
}

// jobClaim returns the claim for the job ID in the path.
func (c *call) jobClaim() (*claim, error) {
	cl := c.claims.get(c.pathParams["id"])
	if cl == nil || cl.job == nil {
		return nil, c.errJobLost()
	}
	return cl, nil
}

func (c *call) errJobLost() error {
	return errorf(functions.Aborted, "unknown job %.40q: its lease has expired, it was completed or returned, or it belongs to another server", c.pathParams["id"])
}

func doneJob(ctx context.Context, c *call) (response, error) {
	cl, err := c.jobClaim()
	if err != nil {
		return response{}, err
	}
	return c.claims.finish(cl, cl.job.Done(ctx))
}

func returnJob(ctx context.Context, c *call) (response, error) {
	cl, err := c.jobClaim()
	if err != nil {
		return response{}, err
	}
	return c.claims.finish(cl, cl.job.Return(ctx, queryParam(c, "delay", time.Duration(0))))
}

// failJob reports a failed attempt. Only a permanent error makes the queue managed.
func failJob(ctx context.Context, c *call) (response, error) {
	message, err := c.errorMessage()
	if err != nil {
		return response{}, err
	}
	cl, err := c.jobClaim()
	if err != nil {
		return response{}, err
	}
	switch cause := errors.New(message); {
	case queryParam(c, "permanent", false):
		err = cl.job.Fail(ctx, collections.Permanent(cause))
	case cl.collection.Status().Jobs.Managed:
		err = cl.job.Fail(ctx, cause)
	default:
		err = cl.job.Return(ctx, 0)
	}
	if errors.Is(err, groups.ErrNotKnownYet) { // Clients would retry after "unavailable" until the lease expires.
		return response{}, errorf(functions.FailedPrecondition, "%v", err)
	}
	return c.claims.finish(cl, err)
}

// errorMessage returns the body of a fail request, which is plain text or a JSON string.
func (c *call) errorMessage() (string, error) {
	body := input.StripBOM(c.body)
	if c.plain || c.binary || len(body) == 0 {
		return string(body), nil
	}
	var message string
	if json.Unmarshal(body, &message) != nil {
		return "", invalidf("", "the body must be the error message, as a JSON string or as plain text")
	}
	return message, nil
}

func snoozeJob(ctx context.Context, c *call) (response, error) {
	cl, err := c.jobClaim()
	if err != nil {
		return response{}, err
	}
	return c.claims.finish(cl, cl.job.Fail(ctx, collections.Snooze(queryParam(c, "delay", time.Duration(0)))))
}

// extendJob extends the lease of a job. If a managed queue's job was replaced or removed, the request fails but still
// extends the claim, so that the replacement does not start before the worker has stopped.
func extendJob(ctx context.Context, c *call) (response, error) {
	cl, err := c.jobClaim()
	if err != nil {
		return response{}, err
	}
	err = cl.job.Extend(ctx, c.lease())
	superseded := errors.Is(err, collections.ErrSuperseded)
	if err != nil && !superseded {
		return response{}, err
	}
	if !c.claims.extend(cl, c.lease()) {
		return response{}, c.errJobLost()
	}
	if superseded {
		p := toProblem(err)
		p.Superseded = true
		return response{}, p
	}
	return response{value: outcome{OK: true}}, nil
}
