package web

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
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

	Enqueued  time.Time `json:"enqueued,omitzero"`
	LastError string    `json:"last_error,omitempty"`
	Traceback string    `json:"traceback,omitempty"`
	FailedAt  time.Time `json:"failed_at,omitzero"`
}

// jobs is one page of a queue.
type jobs struct {
	Entries []queued `json:"entries"`
	Next    string   `json:"next,omitempty"` // value for the after parameter; empty on the last page
	// Cursor replaces Next. With it, the next page neither skips nor repeats entries if others were added or removed.
	Cursor  string              `json:"cursor,omitempty"`
	Version collections.Version `json:"version"`
}

var (
	priorityParam = param{"priority", stringParam, "Entries with a higher priority are dequeued first. The default is 0."}
	delayParam    = param{"delay", durationParam, "Delay before the entry becomes ready."}
	evictParam    = param{"evict", boolParam, "If a bounded queue is full, evict its newest waiting entry of the lowest priority instead of failing."}
)

var jobStates = []collections.JobState{collections.JobReady, collections.JobDelayed, collections.JobTaken, collections.JobFailed}

func queueRoutes() []*route {
	wait := []param{timeoutParam}
	return []*route{
		queueKind.listRoute(),
		{method: "GET", path: "api/queues/{name}", summary: "List entries in dequeue order", serve: listQueue, response: jobs{},
			params: []param{{"after", cursorParam, "The cursor field of the previous page, or a number of entries to skip."}, {"state", stringParam, "Return only entries in this state: ready, delayed, taken or failed."}, limitParam, strongParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}", summary: "Enqueue the request body under a random key; requires string keys", serve: pushNew, access: scope.Produce, request: anyValue{}, response: pushed{},
			params: []param{priorityParam, delayParam, evictParam, timeoutParam}},
		{method: "GET", path: "api/queues/{name}/{key}", summary: "Read the value of a key", serve: getHandler[*jsonQueue], response: anyValue{}, params: []param{strongParam, timeoutParam}},
		{method: "PUT", path: "api/queues/{name}/{key}", summary: "Add or replace the entry for a key", serve: pushEntry, access: scope.Produce, request: anyValue{}, response: outcome{}, conditional: true,
			params: []param{
				priorityParam, delayParam, evictParam, timeoutParam,
				{"unique", boolParam, "Skip the entry if its key is ready, delayed or taken; ok reports whether it was added. Fail with 409 if a dead letter has the key."},
				{"unique_for", durationParam, "Like unique, and also skip the entry if a job with its key was completed within this time."},
			}},
		{method: "DELETE", path: "api/queues/{name}/{key}", summary: "Remove an entry", serve: removeQueued, response: outcome{}, conditional: true, params: wait},
		{method: "POST", path: "api/queues/{name}/clear", summary: "Remove all entries", serve: clearQueue, response: outcome{}, params: []param{forgetCompletedParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/{key}/retry", summary: "Make a failed (dead-letter) or delayed entry ready", serve: removeHandler((*jsonQueue).Retry), response: outcome{}, params: wait},
	}
}

func listQueue(ctx context.Context, c *call) (response, error) {
	after, _, err := c.collection.key.afterCursor(c.params)
	if err != nil {
		return response{}, err
	}
	// The token has the Resume of the first page, so that the listing of a queue ends although jobs keep arriving.
	resume, cursor, _ := strings.Cut(after.token, "-")
	pushedBy, _ := strconv.ParseUint(resume, 16, 64) // It is zero without a token.
	ctx = clientopt.WithListing(ctx, &clientopt.Listing{PushedBy: pushedBy})
	query := collections.JobQuery{Cursor: cursor, Limit: c.params.limit()}
	if cursor == "" {
		query.Skip = after.position
	}
	if state := queryParam(c.params, "state", ""); state != "" {
		i := slices.IndexFunc(jobStates, func(s collections.JobState) bool { return s.String() == state })
		if i < 0 {
			return response{}, invalidf("state", "unknown state %.40q; use one of ready, delayed, taken, failed", state)
		}
		query.State = new(jobStates[i])
	}
	page, err := handleOf[*jsonQueue](c).Page(ctx, query)
	out := jobs{Entries: []queued{}, Version: page.Version}
	for _, j := range page.Items {
		e := queuedOf(j.Entry)
		e.State, e.Attempts, e.Worker, e.Until = j.State.String(), j.Attempts, j.Worker, j.Until
		e.Enqueued, e.LastError, e.Traceback, e.FailedAt = j.Enqueued, j.LastError, j.Traceback, j.FailedAt
		out.Entries = append(out.Entries, e)
	}
	if page.More {
		token := fmt.Sprintf("%x-%s", cmp.Or(pushedBy, uint64(page.Resume)), page.Cursor)
		next := pageCursor{after.position - query.Skip + page.Next, token}
		out.Next, out.Cursor = strconv.Itoa(next.position), c.collection.key.formatCursor(next)
	}
	return response{value: out}, err
}

func queuedOf(e jsonEntry) queued {
	return queued{Priority: rawJSON(e.Priority), Key: rawJSON(e.Key), Value: rawJSON(e.Value)}
}

// getFromQueue implements kind.get.
func getFromQueue(ctx context.Context, h handle, key collections.JSON) (writeResult, error) {
	o, err := h.(*jsonQueue).Lookup(ctx, key)
	return writeResult{Value: queueEventValue(o.Value.Entry), OK: o.OK, Version: o.Version}, err
}

// queueEventValue encodes the priority and value of an entry for an event. The result is empty for the zero entry.
func queueEventValue(e jsonEntry) collections.JSON {
	if e.Priority == "" {
		return ""
	}
	return `{"priority":` + e.Priority + `,"value":` + e.Value + `}`
}

// pushed is the response to a push with a generated key.
type pushed struct {
	outcome
	Key string `json:"key"`
}

func pushNew(ctx context.Context, c *call) (response, error) {
	key := rand.Text()
	if c.params.isStep() {
		key = c.dedup.stepKey
	} else if c.dedup.keyed { // Every server must choose the same key.
		digest := digestOf(c)
		sum := sha256.Sum256([]byte(string(digest[:]) + c.dedup.key))
		key = base32.StdEncoding.EncodeToString(sum[:])[:len(key)]
	}
	res, err := pushInScope(ctx, c, key)
	if err == nil {
		res.value = pushed{res.value.(outcome), key}
	}
	return res, err
}

func pushEntry(ctx context.Context, c *call) (response, error) {
	return pushInScope(ctx, c, c.pathParams[keyParam])
}

// pushInScope is like push, and omits the replaced entry and the evicted key unless the client may read the queue. Even the response for a new key can
// have one, because a repetition gets the outcome of the first write.
func pushInScope(ctx context.Context, c *call, keyText string) (response, error) {
	res, err := c.push(ctx, keyText)
	if o, ok := res.value.(outcome); ok && !scopesOf(c.http).Allows(scope.Read, queueKind.Name, c.collection.key.name) {
		o.Value, o.EvictedKey = nil, nil // They may belong to another producer.
		res.value = o
	}
	return res, err
}

// push enqueues the request body under a key in the form of a URL.
func (c *call) push(ctx context.Context, keyText string) (response, error) {
	value, err := c.bodyValue(ctx)
	if err != nil {
		return response{}, err
	}
	key, err := parseKey(c.collection.types.Keys, keyText)
	if err != nil {
		return response{}, err
	}
	priority, err := parseKey(c.collection.types.Priorities, queryParam(c.params, "priority", "0"))
	if err != nil {
		return response{}, err
	}
	q, evict := handleOf[*jsonQueue](c), queryParam(c.params, evictParam.name, false)
	uniqueFor, hasUniqueFor := c.params["unique_for"].(time.Duration)
	if queryParam(c.params, "unique", hasUniqueFor) || uniqueFor > 0 {
		if err := rejectConditions(c.http.Header); err != nil {
			return response{}, err
		}
		if evict {
			return response{}, invalidf(evictParam.name, "a unique job cannot evict another entry")
		}
		o, err := q.Enqueue(ctx, collections.JobSpec[collections.JSON, collections.JSON, collections.JSON]{
			Priority: priority, Key: key, Value: value, Delay: c.params.delay(), Unique: true, UniqueFor: uniqueFor,
		})
		return response{value: outcome{OK: o.OK, Version: o.Version}}, err
	}
	ctx = clientopt.WithEviction(ctx, evict)
	return c.conditionalWrite(ctx, &writeOp{
		key: key, load: func() (collections.JSON, bool, error) { return q.Get(ctx, key) },
		always:   func() (writeResult, error) { return q.PushAfter(ctx, c.params.delay(), priority, key, value) },
		ifAbsent: func() (writeResult, error) { return q.PushIf(ctx, nil, c.params.delay(), priority, key, value) },
		ifEqual: func(ctx context.Context, old collections.JSON) (writeResult, error) {
			return q.PushIf(ctx, &old, c.params.delay(), priority, key, value)
		},
	})
}

func removeQueued(ctx context.Context, c *call) (response, error) {
	q := handleOf[*jsonQueue](c)
	return c.deleteKey(ctx, q.Get, q.Remove, q.CompareAndRemove)
}
