package web

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// queued is an entry of a queue, see collections.JobInfo.
type queued struct {
	Priority json.RawMessage `json:"priority"`
	Key      json.RawMessage `json:"key"`
	Value    json.RawMessage `json:"value"`
	State    string          `json:"state,omitempty"` // ready, delayed, taken or failed
	Attempts int             `json:"attempts,omitempty"`
	Worker   string          `json:"worker,omitempty"`
	Until    time.Time       `json:"until,omitzero"`
}

// jobs is a part of a queue.
type jobs struct {
	Entries []queued            `json:"entries"`
	Next    string              `json:"next,omitempty"` // for the parameter after, if there are more
	Version collections.Version `json:"version"`
}

// job is an entry that a client has taken.
type job struct {
	ID string `json:"id"` // for the requests that end the job
	queued
	Attempt int   `json:"attempt"`
	Lease   int64 `json:"lease_ms"` // in milliseconds; it began between the request and this response
}

var (
	priorityParam = param{"priority", text, "Entries with a higher one are taken first. 0 if it is not given."}
	delayParam    = param{"delay", span, "Have workers get the entry after this time."}
	leaseParam    = param{"lease", span, "How long the client has it, unless it extends that: 30s if it is not given, 1h at most."}
	waitParam     = param{"wait", span, "How long to wait for it: not at all if it is not given, 5m at most."}
)

const (
	leaseLeast = 100 * time.Millisecond // as collections have it
	leaseUsual = 30 * time.Second
	leaseMost  = time.Hour
)

var jobStates = []string{collections.JobReady.String(), collections.JobDelayed.String(), collections.JobTaken.String(), collections.JobFailed.String()}

func queueRoutes() []*route {
	wait := []param{timeoutParam}
	push := []param{priorityParam, delayParam, timeoutParam}
	return []*route{
		queueKind.list(),
		{method: "GET", path: "api/queues/{name}", does: "List entries in the order in which workers get them", serve: listQueue, gives: jobs{},
			params: []param{{"after", number, "Leave out so many entries: next of the answer before."}, {"state", text, "Only entries in this state: ready, delayed, taken or failed."}, limitParam, strongParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}", does: "Add the body as an entry with a new random key, which must be text", serve: pushNew, takes: anyValue{}, gives: pushed{}, params: push},
		{method: "GET", path: "api/queues/{name}/{key}", does: "Read the value of a key", serve: getQueued, gives: anyValue{}, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/queues/{name}/{key}", does: "Add an entry, or replace that of its key", serve: pushEntry, takes: anyValue{}, gives: outcome{}, conditional: true, params: push},
		{method: "DELETE", path: "api/queues/{name}/{key}", does: "Remove an entry", serve: removeQueued, gives: outcome{}, conditional: true, params: wait},
		{method: "POST", path: "api/queues/{name}/clear", does: "Remove all entries", serve: clearOf[*jsonQueue](queueKind), gives: outcome{}, params: wait},
		{method: "POST", path: "api/queues/{name}/take", does: "Take the first entry that is ready as a job: 204 if there is none", serve: takeJob, gives: job{}, empty: "No entry is ready", claims: true,
			params: []param{leaseParam, waitParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/done", does: "Remove a job that is done", serve: doneJob, gives: outcome{}, params: wait},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/return", does: "Give a job back, which others may take then", serve: returnJob, gives: outcome{}, params: []param{delayParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/extend", does: "Keep a job for longer", serve: extendJob, gives: outcome{}, params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/{key}/retry", does: "Make an entry ready that was set aside or has a delay", serve: retryQueued, gives: outcome{}, params: wait},
	}
}

func listQueue(ctx context.Context, c *call) (answer, error) {
	q, err := open[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return answer{}, err
	}
	out, skip := jobs{Entries: []queued{}, Version: q.Version()}, get(c, "after", 0)
	most := min(get(c, "limit", limitUsual), limitMost)
	state := get(c, "state", "")
	if state != "" && !slices.Contains(jobStates, state) {
		return answer{}, wrongf("state", "there is no state %.40q, but %s", state, strings.Join(jobStates, ", "))
	}
	size, n := 0, 0
	for j := range q.Jobs() {
		if n++; n <= skip || state != "" && j.State.String() != state {
			continue
		}
		if len(out.Entries) >= most || size > partMost {
			out.Next = strconv.Itoa(n - 1)
			break
		}
		e := queuedOf(j.Entry)
		e.State, e.Attempts, e.Worker, e.Until = j.State.String(), j.Attempts, j.Worker, j.Until
		out.Entries = append(out.Entries, e)
		size += len(e.Key) + len(e.Value)
	}
	return answer{value: out}, nil
}

func queuedOf(e jsonEntry) queued {
	return queued{Priority: raw(e.Priority), Key: raw(e.Key), Value: raw(e.Value)}
}

// getFromQueue implements kind.get.
func getFromQueue(h handle, key collections.JSON) (version collections.Version, value collections.JSON) {
	q := h.(*jsonQueue)
	version = steady(h, func() {
		value = ""
		if v, ok := q.Get(key); ok {
			if p, ok := q.Priority(key); ok {
				value = queuedText(p, v)
			}
		}
	})
	return version, value
}

// queuedText returns the value of an entry in events.
func queuedText(priority, value collections.JSON) collections.JSON {
	return `{"priority":` + priority + `,"value":` + value + `}`
}

func getQueued(ctx context.Context, c *call) (answer, error) {
	q, err := open[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return answer{}, err
	}
	key, err := c.key()
	if err != nil {
		return answer{}, err
	}
	v, ok := q.Get(key)
	if !ok {
		return answer{}, c.noKey(key)
	}
	return answer{value: raw(v), etag: etagOf(v)}, nil
}

func pushNew(ctx context.Context, c *call) (answer, error) {
	c.parts[keyParam] = rand.Text()
	a, err := pushEntry(ctx, c)
	if err == nil {
		a.value = pushed{a.value.(outcome), c.parts[keyParam]}
	}
	return a, err
}

// pushed is the answer to an entry with a new key.
type pushed struct {
	outcome
	Key string `json:"key"`
}

func pushEntry(ctx context.Context, c *call) (answer, error) {
	q, err := open[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return answer{}, err
	}
	key, value, err := c.keyAndValue(ctx)
	if err != nil {
		return answer{}, err
	}
	priority, err := fromPath(c.schema().Priorities, get(c, "priority", "0"))
	if err != nil {
		return answer{}, err
	}
	return c.changeQueued(ctx, q, key, func(ctx context.Context, q *jsonQueue) (written, error) {
		if delay := get(c, "delay", time.Duration(0)); delay > 0 {
			return q.PushAfter(ctx, delay, priority, key, value)
		}
		return q.Push(ctx, priority, key, value)
	})
}

func removeQueued(ctx context.Context, c *call) (answer, error) {
	q, err := open[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return answer{}, err
	}
	key, err := c.key()
	if err != nil {
		return answer{}, err
	}
	return c.changeQueued(ctx, q, key, func(ctx context.Context, q *jsonQueue) (written, error) { return q.Remove(ctx, key) })
}

// changeQueued does a write to an entry of a queue.
func (c *call) changeQueued(ctx context.Context, q *jsonQueue, key collections.JSON, change func(context.Context, *jsonQueue) (written, error)) (answer, error) {
	within := func(holds func(collections.JSON, bool) bool) (o written, err error) {
		version, err := q.Tx(ctx, func(ctx context.Context, q *jsonQueue) error {
			if o = (written{}); !holds(q.Get(key)) {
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
	w := &write{
		at: key, now: func() (collections.JSON, bool) { return q.Get(key) },
		any:   func() (written, error) { return change(ctx, q) },
		after: func(old collections.JSON) (written, error) { return within(is(old)) },
	}
	if c.http.Method != http.MethodDelete {
		w.first = func() (written, error) { return within(func(_ collections.JSON, there bool) bool { return !there }) }
	}
	return c.write(ctx, q, w)
}

func retryQueued(ctx context.Context, c *call) (answer, error) {
	q, err := open[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return answer{}, err
	}
	key, err := c.key()
	if err != nil {
		return answer{}, err
	}
	return outcomeOf(q.Retry(ctx, key))
}

// lease returns how long the client wants to have something.
func (c *call) lease() time.Duration { return min(get(c, "lease", leaseUsual), leaseMost) }

// jobGrace is how long after its lease a client can still say that a job is done, if no other worker has taken it.
const jobGrace = time.Minute

// takeLeast is for the group to hand out a job that is ready, however short the client's wait is.
const takeLeast = 2 * time.Second

func takeJob(ctx context.Context, c *call) (answer, error) {
	q, err := open[*jsonQueue](ctx, c, queueKind)
	if err != nil {
		return answer{}, err
	}
	wait := c.wait()
	end := time.Now().Add(wait)
	if wait < takeLeast {
		if err := q.Strong(ctx); err != nil { // an entry that was just added is there
			return answer{}, err
		}
		if hasReady(q) {
			end = time.Now().Add(takeLeast)
		} else if time.Until(end) <= 0 {
			return answer{}, nil
		}
	}
	waiting, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	j, err := q.Take(waiting, c.lease())
	if err != nil {
		if waiting.Err() != nil && ctx.Err() == nil && q.Status().Online {
			return answer{}, nil
		}
		return answer{}, err
	}
	x := &claim{job: j, grace: jobGrace, end: func(ctx context.Context) error { return j.Return(ctx, 0) }}
	id, err := c.claims.add(ctx, c, x)
	if err != nil {
		return answer{}, err
	}
	return answer{value: job{ID: id, queued: queuedOf(j.Entry()), Attempt: j.Attempt(), Lease: c.lease().Milliseconds()}}, nil
}

func hasReady(q *jsonQueue) bool {
	for j := range q.Jobs() {
		if j.State == collections.JobReady {
			return true
		}
	}
	return false
}

// claimed returns the job in the path.
func (c *call) claimed() (*claim, error) {
	x := c.claims.get(c.parts["id"])
	if x == nil || x.job == nil {
		return nil, c.lostJob()
	}
	return x, nil
}

func (c *call) lostJob() error {
	return failf(functions.Aborted, "there is no job %.40q: its lease has ended, it was done or returned, or another server has it", c.parts["id"])
}

func doneJob(ctx context.Context, c *call) (answer, error) {
	x, err := c.claimed()
	if err != nil {
		return answer{}, err
	}
	return c.claims.endWith(x, x.job.Done(ctx))
}

func returnJob(ctx context.Context, c *call) (answer, error) {
	x, err := c.claimed()
	if err != nil {
		return answer{}, err
	}
	return c.claims.endWith(x, x.job.Return(ctx, get(c, "delay", time.Duration(0))))
}

func extendJob(ctx context.Context, c *call) (answer, error) {
	x, err := c.claimed()
	if err != nil {
		return answer{}, err
	}
	if err := x.job.Extend(ctx, c.lease()); err != nil {
		return answer{}, err
	}
	if !c.claims.extend(x, c.lease()) {
		return answer{}, c.lostJob()
	}
	return answer{value: outcome{OK: true}}, nil
}
