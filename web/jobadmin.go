package web

import (
	"context"
	"encoding/json"

	"github.com/mosaik-go/mosaik/collections"
)

// jobKeys is the body of a request for several jobs.
type jobKeys struct {
	Keys []json.RawMessage `json:"keys"`
}

var forgetCompletedParam = param{"forget_completed", boolParam, "Also forget the results of completed jobs, and the keys that unique_for would skip."}

func jobAdminRoutes() []*route {
	const path = "api/queues/{name}/jobs/"
	routes := []*route{
		{path: path + "pause", summary: "Pause the queue, so that workers claim no jobs", serve: pauseQueueHandler(true)},
		{path: path + "resume", summary: "Resume a paused queue", serve: pauseQueueHandler(false)},
		{path: path + "bulk/retry", summary: "Make the failed and delayed jobs with the given keys ready", serve: bulkHandler((*jsonQueue).RetryMany), request: jobKeys{}},
		{path: path + "bulk/delete", summary: "Remove the jobs with the given keys", serve: bulkHandler((*jsonQueue).RemoveMany), request: jobKeys{}},
		{path: path + "delayed/retry", summary: "Make all delayed jobs ready", serve: allJobsHandler((*jsonQueue).RetryDelayed)},
	}
	for _, state := range []collections.JobState{collections.JobReady, collections.JobDelayed, collections.JobCompleted} {
		purge := func(q *jsonQueue, ctx context.Context) (collections.Outcome[int], error) { return q.Purge(ctx, state) }
		routes = append(routes, &route{path: path + state.String() + "/purge", summary: "Remove all " + state.String() + " jobs", serve: allJobsHandler(purge)})
	}
	for _, r := range routes {
		r.method, r.response, r.params = "POST", outcome{}, []param{timeoutParam}
	}
	return routes
}

func pauseQueueHandler(paused bool) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		return response{value: outcome{OK: true}}, handleOf[*jsonQueue](c).SetPaused(ctx, paused)
	}
}

// bulkHandler returns a route handler that applies an operation to the keys in the body.
func bulkHandler(apply func(*jsonQueue, context.Context, ...collections.JSON) (collections.Outcome[int], error)) func(context.Context, *call) (response, error) {
	return func(ctx context.Context, c *call) (response, error) {
		var body jobKeys
		if err := decodeLists(ctx, c, c.body.decodeObject, &body); err != nil {
			return response{}, err
		}
		keys := make([]collections.JSON, len(body.Keys))
		for i, key := range body.Keys {
			keys[i] = collections.JSON(key)
		}
		o, err := remove(ctx, c, func() (collections.Outcome[int], error) { return apply(handleOf[*jsonQueue](c), ctx, keys...) })
		return countResponse(o, err)
	}
}

func clearQueue(ctx context.Context, c *call) (response, error) {
	if queryParam(c.params, forgetCompletedParam.name, false) {
		return allJobsHandler((*jsonQueue).ClearAll)(ctx, c)
	}
	return clearHandler[*jsonQueue](ctx, c)
}
