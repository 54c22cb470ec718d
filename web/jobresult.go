package web

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// jobSpec is the JSON form of a [collections.JobSpec].
type jobSpec struct {
	Value     json.RawMessage `json:"value"`
	Key       json.RawMessage `json:"key,omitempty"`
	Priority  json.RawMessage `json:"priority,omitempty"`
	Delay     duration        `json:"delay,omitzero"`
	Unique    bool            `json:"unique,omitempty"`
	UniqueFor duration        `json:"unique_for,omitzero"`
}

type jsonJobSpec = collections.JobSpec[collections.JSON, collections.JSON, collections.JSON]

// convert fills in the default priority for the type priorities. field names the job in errors.
func (j *jobSpec) convert(field, priorities string) (out jsonJobSpec, err error) {
	if j.Key == nil || j.Value == nil {
		return out, invalidf(field, "a job needs a key and a value")
	}
	out = jsonJobSpec{
		Priority: collections.JSON(j.Priority), Key: collections.JSON(j.Key), Value: collections.JSON(j.Value),
		Delay: time.Duration(j.Delay), Unique: j.Unique, UniqueFor: time.Duration(j.UniqueFor),
	}
	if j.Priority == nil {
		out.Priority, err = parseKey(priorities, "0")
	}
	return out, err
}

// completion is the body of a request that completes a job.
type completion struct {
	Result json.RawMessage `json:"result,omitempty"`
	Next   []jobSpec       `json:"next,omitempty"`
}

// jobStatus is the JSON form of a [collections.JobStatus].
type jobStatus struct {
	Key        json.RawMessage `json:"key"`
	State      string          `json:"state"` // ready, delayed, taken, failed, completed or unknown
	Attempts   int             `json:"attempts"`
	LastError  string          `json:"last_error,omitempty"`
	Traceback  string          `json:"traceback,omitempty"`
	Until      time.Time       `json:"until,omitzero"`
	FinishedAt time.Time       `json:"finished_at,omitzero"`
	Result     json.RawMessage `json:"result,omitempty"`
}

func jobStatusOf(s collections.JobStatus) jobStatus {
	return jobStatus{rawJSON(s.Key), s.State.String(), s.Attempts, s.LastError, s.Traceback, s.Until, s.FinishedAt, s.Result}
}

// completedJobs is one page of the completed jobs of a queue.
type completedJobs struct {
	Entries []jobStatus         `json:"entries"`
	Next    string              `json:"next,omitempty"` // value for the after parameter; empty on the last page
	Version collections.Version `json:"version"`
}

func jobResultRoutes() []*route {
	return []*route{
		{method: "POST", path: "api/queues/{name}/jobs/{id}/complete", summary: "Complete a job with a result, and enqueue the next jobs in the same atomic write", serve: completeJob, access: scope.Consume, request: completion{}, response: outcome{},
			params: []param{timeoutParam}},
		{method: "GET", path: "api/queues/{name}/{key}/status", summary: "Read the state of a job and its result, or wait for them", serve: getJobStatus, access: scope.Produce, response: jobStatus{},
			params: []param{{waitParam.name, durationParam, "How long to wait until the job is completed or has failed. The default is not to wait, and the maximum is 5m."}, timeoutParam}},
		{method: "GET", path: "api/queues/{name}/jobs/completed", summary: "List the completed jobs that the queue keeps, newest first", serve: listCompletedJobs, response: completedJobs{},
			params: []param{{"after", stringParam, "Pass the next field of the previous page."}, limitParam, strongParam, timeoutParam}},
	}
}

func completeJob(ctx context.Context, c *call) (response, error) {
	var body completion
	if err := decodeLists(ctx, c, c.body.decodeSettings, &body); err != nil {
		return response{}, err
	}
	if scopes, name := scopesOf(c.http), c.collection.key.name; len(body.Next) > 0 && !scopes.Allows(scope.Write, queueKind.Name, name) {
		if err := requireAccess(scopes, scope.Produce, queueKind.Name, name); err != nil {
			return response{}, err
		}
	}
	next := make([]jsonJobSpec, len(body.Next))
	for i := range next {
		var err error
		if next[i], err = body.Next[i].convert(fmt.Sprintf("next[%d]", i), c.collection.types.Priorities); err != nil {
			return response{}, err
		}
	}
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(handleOf[*jsonQueue](c).CompleteLeaseWith(ctx, token, body.Result, next...))
}

// decodeLists decodes a body that is an object with lists into v, after it has reserved memory for their elements.
func decodeLists(ctx context.Context, c *call, decode func(any) error, v any) error {
	n, err := countOperations(c.body.trimmed())
	if err == nil {
		err = c.results.Reserve(ctx, n*operationMemory, clientopt.Fetched)
	}
	if err != nil {
		return err
	}
	return decode(v)
}

func getJobStatus(ctx context.Context, c *call) (response, error) {
	key, err := c.key()
	if err != nil {
		return response{}, err
	}
	if c.collection.untyped() {
		return response{value: jobStatusOf(collections.JobStatus{Key: key, State: collections.JobUnknown})}, nil
	}
	ctx, stop := c.requestContext(ctx)
	defer stop()
	q := handleOf[*jsonQueue](c)
	if wait := c.params.wait(); wait > 0 {
		waiting, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		switch s, err := q.Wait(waiting, key); {
		case err == nil, errors.Is(err, collections.ErrJobFailed), errors.Is(err, collections.ErrJobUnknown):
			return response{value: jobStatusOf(s)}, nil
		case waiting.Err() == nil || ctx.Err() != nil:
			return response{}, err
		}
	}
	s, err := q.JobStatus(ctx, key)
	return response{value: jobStatusOf(s)}, err
}

func listCompletedJobs(ctx context.Context, c *call) (response, error) {
	cursor := queryParam(c.params, "after", "")
	if _, err := base64.RawURLEncoding.DecodeString(cursor); err != nil {
		return response{}, invalidf("after", "after must be the next field of the previous page")
	}
	page, err := handleOf[*jsonQueue](c).CompletedJobs(ctx, cursor, c.params.limit())
	out := completedJobs{Entries: make([]jobStatus, len(page.Items)), Version: page.Version}
	for i, s := range page.Items {
		out.Entries[i] = jobStatusOf(s)
	}
	if page.More {
		out.Next = page.Cursor
	}
	return response{value: out}, err
}
