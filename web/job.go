package web

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	displaynames "github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// job is an entry that a client has claimed.
type job struct {
	ID string `json:"id"` // identifies the job in the paths below jobs; it comes first, for renewals during the download
	queued
	Attempt int   `json:"attempt"`
	Lease   int64 `json:"lease_ms"` // milliseconds; the lease started between request and response
	// Waited is a time in milliseconds that has passed between the arrival of the request and the start of the lease. It is
	// zero unless the request is a take with a wait and a replicated idempotency key.
	Waited int64 `json:"waited_ms,omitempty"`
	// Trace is the trace context of the push.
	Trace traceContext `json:"trace,omitzero"`
	// KeepsResult reports whether the queue keeps the result with which the job is completed.
	KeepsResult bool `json:"keeps_result,omitempty"`
	// Ready estimates how many jobs a jobBatch could claim next. It is zero unless the request has a replicated idempotency key.
	Ready int `json:"ready,omitempty"`
}

// jobPolicy is the JSON form of a [collections.JobPolicy].
type jobPolicy struct {
	MaxAttempts int      `json:"max_attempts,omitzero"`
	Backoff     duration `json:"backoff,omitzero"`
	MaxBackoff  duration `json:"max_backoff,omitzero"`
	Multiplier  float64  `json:"multiplier,omitzero"`
	Jitter      float64  `json:"jitter,omitzero"`
	FailedTTL   duration `json:"failed_ttl,omitzero"`
	MaxFailed   int      `json:"max_failed,omitzero"`

	ResultTTL      duration `json:"result_ttl,omitzero"`
	MaxResultBytes int64    `json:"max_result_bytes,omitzero"`
}

// jobStats is the JSON form of [collections.JobStats].
type jobStats struct {
	Managed        bool   `json:"managed"`
	Ready          int    `json:"ready"`
	Delayed        int    `json:"delayed"`
	Taken          int    `json:"taken"`
	Failed         int    `json:"failed"`
	OldestReady    int64  `json:"oldest_ready_ms"`
	Completed      uint64 `json:"completed"`
	FailedAttempts uint64 `json:"failed_attempts"`
	Dropped        uint64 `json:"dropped,omitempty"` // dead letters beyond max_failed
	Paused         bool   `json:"paused,omitempty"`
	Results        int    `json:"results,omitempty"`         // completed jobs that the queue keeps
	ResultsDropped uint64 `json:"results_dropped,omitempty"` // results beyond max_result_bytes
}

var (
	leaseParam = param{"lease", durationParam, "Duration of the lease. The default is 30s and the maximum is 1h."}
	waitParam  = param{"wait", durationParam, "How long to wait for a job, a lock or a free key. The default is not to wait, and the maximum is 5m."}
)

const (
	minLease     = 100 * time.Millisecond // the minimum that package collections accepts
	defaultLease = jsoncollection.DefaultLease
	maxLease     = time.Hour
)

func jobRoutes() []*route {
	read, wait, delay := []param{strongParam, timeoutParam}, []param{timeoutParam}, []param{delayParam, timeoutParam}
	return []*route{
		{method: "POST", path: "api/queues/{name}/take", summary: "Claim the first ready entry as a job; responds with 204 if none is ready", serve: takeJob, access: scope.Consume, response: job{}, noContent: "No entry is ready", claims: true,
			params: []param{leaseParam, waitParam, timeoutParam}},
		jobBatchRoute(),
		{method: "POST", path: "api/queues/{name}/jobs/{id}/done", summary: "Complete a job, which removes it from the queue", serve: doneJob, access: scope.Consume, response: outcome{}, params: wait},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/return", summary: "Release a job so that it can be claimed again", serve: returnJob, access: scope.Consume, response: outcome{}, params: delay},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/fail", summary: "Report a failed attempt with the error message in the body; the queue applies its retry policy", serve: failJob, access: scope.Consume, request: stringValue{}, response: outcome{},
			params: []param{
				{"permanent", boolParam, "Make the job a dead letter without further attempts."},
				{"backoff", boolParam, "Has no effect, because the retry policy always applies."},
				timeoutParam,
			}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/snooze", summary: "Release or postpone a job without counting the attempt", serve: snoozeJob, access: scope.Consume, response: outcome{}, params: delay},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/extend", summary: "Extend the lease of a job", serve: extendJob, access: scope.Consume, response: outcome{}, repeatable: true, params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: "api/queues/{name}/jobs/{id}/stable-id", summary: stableIDSummary, serve: getStableID, access: scope.Consume, response: stableID{}, repeatable: true, params: wait},
		{method: "POST", path: "api/queues/{name}/jobs/failed/retry", summary: "Make all dead letters ready", serve: allJobsHandler((*jsonQueue).RetryFailed), response: outcome{}, params: wait},
		{method: "POST", path: "api/queues/{name}/jobs/failed/purge", summary: "Remove all dead letters", serve: allJobsHandler((*jsonQueue).PurgeFailed), response: outcome{}, params: wait},
		{method: "GET", path: "api/queues/{name}/jobs/stats", summary: "Count the jobs in each state", serve: getJobStats, response: jobStats{}, params: read},
		{method: "GET", path: "api/queues/{name}/jobs/policy", summary: "Read the retry policy", serve: getPolicy, response: jobPolicy{}, params: read},
		{method: "PUT", path: "api/queues/{name}/jobs/policy", summary: "Replace the retry policy", serve: setPolicy, request: jobPolicy{}, response: outcome{}, params: wait},
	}
}

const (
	// workerHeader is the request header that names the process that claims a job or a call.
	workerHeader  = "Mosaik-Worker"
	maxWorkerSize = 128 // in bytes
)

// withWorker returns the context for a claim.
func withWorker(ctx context.Context, h http.Header) context.Context {
	return clientopt.WithWorker(ctx, workerName(h))
}

// workerName returns the name of the requesting process, if it has one. An invalid name is sanitized instead of rejected.
func workerName(h http.Header) string {
	return displaynames.Line(h.Get(workerHeader), maxWorkerSize)
}

func takeJob(ctx context.Context, c *call) (response, error) {
	q := handleOf[*jsonQueue](c)
	arrived := time.Now()
	leaseStart := arrived
	j, ok, err := q.TakeLease(clientopt.WithLeaseStart(withWorker(ctx, c.http.Header), &leaseStart), c.params.lease(), c.params.wait())
	if err != nil || !ok {
		return response{}, grantError(err)
	}
	if err := c.releaseIfAbandoned(ctx, func(ctx context.Context) error { return q.FailLease(ctx, j.Token, collections.Snooze(0)) }); err != nil {
		return response{}, err
	}
	out := jobOf(j, c.params.lease())
	if c.dedup.mode == dedupRequired {
		out.Ready = jsoncollection.BackendOf(q).ReadyJobs()
		// The idempotencyCache never has this response, so it cannot reach a later request. The margin of 1% covers a clock
		// that runs faster than the client's.
		waited := min(leaseStart.Sub(arrived), c.params.wait())
		out.Waited = (waited - waited/100).Milliseconds()
	}
	return response{value: out}, nil
}

func jobOf(j leasedJob, lease time.Duration) job {
	out := job{ID: jobID(j.Attempt, j.Token), queued: queuedOf(j.Entry), Attempt: j.Attempt, Lease: lease.Milliseconds(), KeepsResult: j.KeepsResult}
	out.Enqueued, out.LastError, out.Traceback = j.Enqueued, j.LastError, j.Traceback
	out.Trace = traceContextOf(j.TraceContext(context.Background()))
	return out
}

// jobSource has the methods for claimed jobs that a queue and the worker group of a log share.
type jobSource interface {
	CompleteLease(context.Context, collections.LeaseToken) error
	ReleaseLease(ctx context.Context, token collections.LeaseToken, after time.Duration) error
	FailLease(ctx context.Context, token collections.LeaseToken, cause error) error
	ExtendLease(ctx context.Context, token collections.LeaseToken, lease time.Duration) error
}

// jobs returns the queue or the worker group in the path.
func (c *call) jobs() jobSource {
	if c.route.kind == logKind {
		return consumerOf(c).workers()
	}
	return handleOf[*jsonQueue](c)
}

// jobID returns the ID of a claimed job.
func jobID(attempt int, token collections.LeaseToken) string {
	return strconv.Itoa(attempt) + "." + string(token)
}

// jobID splits the job ID in the path. The queue reports a malformed token as lost.
func (v pathValues) jobID() (attempt int, token collections.LeaseToken) {
	number, rest, _ := strings.Cut(v["id"], ".")
	attempt, _ = strconv.Atoi(number)
	return attempt, collections.LeaseToken(rest)
}

// jobResponse returns the response to an operation on the job in the path.
func (v pathValues) jobResponse(err error) (response, error) {
	if !errors.Is(err, collections.ErrLost) {
		return response{value: outcome{OK: true}}, err
	}
	p := errorf(functions.Aborted, "unknown job %.40q: it was completed, returned or removed, or another worker claimed it after its lease expired", v["id"])
	if errors.Is(err, collections.ErrSuperseded) {
		p.Message, p.Superseded = err.Error(), true
	}
	p.final = true
	return response{}, p
}

func doneJob(ctx context.Context, c *call) (response, error) {
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(c.jobs().CompleteLease(ctx, token))
}

func returnJob(ctx context.Context, c *call) (response, error) {
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(c.jobs().ReleaseLease(ctx, token, c.params.delay()))
}

func snoozeJob(ctx context.Context, c *call) (response, error) {
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(c.jobs().FailLease(ctx, token, collections.Snooze(c.params.delay())))
}

// extendJob extends the lease of a job. If the job was replaced or removed, the request fails but still
// extends the claim, so that the replacement does not start before the worker has stopped.
func extendJob(ctx context.Context, c *call) (response, error) {
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(c.jobs().ExtendLease(ctx, token, c.params.lease()))
}

// failJob reports a failed attempt.
func failJob(ctx context.Context, c *call) (response, error) {
	failure, err := c.body.failure()
	if err != nil {
		return response{}, err
	}
	var cause error = failure
	if queryParam(c.params, "permanent", false) {
		cause = collections.Permanent(cause)
	}
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(handleOf[*jsonQueue](c).FailLease(ctx, token, cause))
}

// allJobsHandler returns a route handler that applies an operation to all jobs in a state.
func allJobsHandler(apply func(*jsonQueue, context.Context) (collections.Outcome[int], error)) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		o, err := apply(handleOf[*jsonQueue](c), ctx)
		return countResponse(o, err)
	}
}

func getJobStats(ctx context.Context, c *call) (response, error) {
	s, err := c.collection.Status(ctx)
	j := s.Jobs
	return response{value: jobStats{j.Managed, j.Ready, j.Delayed, j.Taken, j.Failed, j.OldestReady.Milliseconds(), j.Completed, j.FailedAttempts, j.Dropped, j.Paused, j.Results, j.ResultsDropped}}, err
}

func getPolicy(ctx context.Context, c *call) (response, error) {
	p, err := handleOf[*jsonQueue](c).Policy(ctx)
	return response{value: jobPolicyOf(p)}, err
}

func jobPolicyOf(p collections.JobPolicy) jobPolicy {
	return jobPolicy{p.MaxAttempts, duration(p.Backoff), duration(p.MaxBackoff), p.Multiplier, p.Jitter, duration(p.FailedTTL), p.MaxFailed, duration(p.ResultTTL), p.MaxResultBytes}
}

func setPolicy(ctx context.Context, c *call) (response, error) {
	policy, err := c.body.policy()
	if err != nil {
		return response{}, err
	}
	version, err := handleOf[*jsonQueue](c).SetPolicy(ctx, policy)
	return response{value: outcome{OK: true, Version: version}}, err
}
