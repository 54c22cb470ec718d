package web

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// progress is the JSON form of [collections.Progress].
type progress struct {
	Name          string  `json:"name"`
	Offset        uint64  `json:"offset"`
	Lag           uint64  `json:"lag"`
	LagTime       int64   `json:"lag_ms"`
	RetentionUsed float64 `json:"retention_used"`
	Lost          uint64  `json:"lost"`
	Estimated     bool    `json:"estimated,omitempty"` // lost is an upper bound
}

func progressOf(p collections.Progress) progress {
	return progress{p.Name, p.Offset, p.Lag, p.LagTime.Milliseconds(), p.RetentionUsed, p.Lost, p.Estimated}
}

// cursorInfo describes a cursor.
type cursorInfo struct {
	progress
	Reader string `json:"reader"` // node name; for an HTTP client, the name of the server that granted the lease
}

// workersInfo describes a worker group.
type workersInfo struct {
	progress
	OrderBy string    `json:"order_by"`
	Taken   int       `json:"taken"`
	Delayed int       `json:"delayed"`
	Failed  int       `json:"failed"`
	Policy  jobPolicy `json:"policy"`
	Dropped uint64    `json:"dropped,omitempty"` // dead letters beyond max_failed; included in lost
	Note    string    `json:"note,omitempty"`

	StopAtDeadLetter bool `json:"stop_at_dead_letter,omitempty"`
}

// move is the JSON form of [collections.Move].
type move struct {
	From        uint64 `json:"from"`
	To          uint64 `json:"to"`
	Skipped     uint64 `json:"skipped"`
	Repeated    uint64 `json:"repeated"`
	Restarts    bool   `json:"restarts"`
	Claims      int    `json:"claims"`
	DeadLetters int    `json:"dead_letters"`
}

// moved is the response to a move of a worker group.
type moved struct {
	outcome
	move
}

// heldCursor is the response to a request that acquires a cursor.
type heldCursor struct {
	ID     string               `json:"id"`   // identifies the lease in the paths below leases
	From   collections.Position `json:"from"` // of the first uncommitted item
	Offset uint64               `json:"offset"`
	Lease  int64                `json:"lease_ms"`
	// ExtendWait is the recommended wait parameter of periodic renewals.
	ExtendWait int64 `json:"extend_wait_ms"`
	// Pinned holds the batches that the reader must process whole, because their steps may have outcomes.
	Pinned []clientopt.Batch `json:"pinned,omitempty"`
}

// extendWait returns a wait that hardly shortens the time for a renewal. Readers renew three times per lease, so up to the
// limit of one second, all readers at a server cause at most as many writes as 17 separate readers.
func extendWait(lease time.Duration) time.Duration { return min(lease/50, time.Second) }

// logJob is an item that a client has claimed.
type logJob struct {
	ID string `json:"id"` // identifies the job in the paths below jobs; it comes first, for renewals during the download
	logItem
	Attempt   int    `json:"attempt"`
	Lease     int64  `json:"lease_ms"`
	LastError string `json:"last_error,omitempty"`
	Traceback string `json:"traceback,omitempty"`
	// Identity lets a Go program write once for this item; see [collections.ItemIdentity.ExactlyOnce].
	Identity collections.ItemIdentity `json:"identity,omitempty"`
	// More reports that a jobBatch could claim further items. Only a take sets it.
	More bool `json:"more,omitempty"`
}

type leasedItem = collections.LeasedItem[collections.JSON]

func logJobOf(j leasedItem, lease time.Duration) logJob {
	return logJob{
		ID: jobID(j.Attempt, j.Token), logItem: itemOf(j.Item, nil), Attempt: j.Attempt, Lease: lease.Milliseconds(),
		LastError: j.LastError, Traceback: j.Traceback, Identity: j.Identity,
	}
}

// failedItem is a dead letter of a worker group.
type failedItem struct {
	logItem
	Attempts  int       `json:"attempts"`
	Worker    string    `json:"worker"`
	LastError string    `json:"last_error"`
	Traceback string    `json:"traceback,omitempty"`
	FailedAt  time.Time `json:"failed_at"`
}

// failedItems is one page of dead letters.
type failedItems struct {
	Items []failedItem `json:"items"`
	Next  string       `json:"next,omitempty"` // value for the after parameter; empty on the last page
}

var (
	seekParam     = param{"to", stringParam, "The new position: " + positionSyntax + "."}
	commitParam   = param{"offset", uint64Param, "Offset of the last processed item."}
	orderByParam  = param{"order_by", stringParam, "Items with the same value in this field, such as order.account, are processed in order. It is stored when the group is created."}
	stopParam     = param{"stop_at_dead_letter", boolParam, "The later items of a key wait while the key has a dead letter. It requires order_by, and is stored in the group. The request fails if the group lacks the option and has dead letters."}
	existingParam = param{"existing", boolParam, "Respond with 404 instead of creating the consumer. Send it after the first response, so that a deleted consumer does not repeat the log."}
	startParam    = param{"start", stringParam, "Position at which a new group starts. The default is oldest."}
)

func cursorRoutes() []*route {
	const cursor = "api/logs/{name}/cursors/{cursor}"
	wait := []param{timeoutParam}
	return []*route{
		{method: "GET", path: cursor, summary: "Show the progress of a cursor", serve: showCursor, response: cursorInfo{}, params: []param{strongParam, timeoutParam}},
		{method: "DELETE", path: cursor, summary: "Delete a cursor", serve: deleteConsumer, response: outcome{}, params: wait},
		{method: "POST", path: cursor + "/seek", summary: "Move or create a cursor; its reader loses its lease", serve: seekCursor, response: outcome{},
			params: []param{seekParam, timeoutParam}, required: []param{seekParam}},
		{method: "POST", path: cursor + "/acquire", summary: "Become the reader of a cursor; responds with 409 if it does not become free in time", serve: acquireCursor, response: heldCursor{}, claims: true,
			params: []param{leaseParam, waitParam, existingParam, timeoutParam}},
		{method: "POST", path: cursor + "/leases/{id}/commit", summary: "Store that an item and all earlier items are processed, and extend the lease", serve: commitCursor, response: outcome{}, repeatable: true,
			params: []param{commitParam, timeoutParam}, required: []param{commitParam}},
		{method: "POST", path: cursor + "/leases/{id}/extend", summary: "Extend the lease of a cursor", serve: extendCursor, response: outcome{}, repeatable: true,
			params: []param{leaseParam, {waitParam.name, durationParam, "How long the server may wait in order to extend the leases of several cursors with one write. The default is not to wait."}, timeoutParam}},
		{method: "POST", path: cursor + "/leases/{id}/release", summary: "Release a cursor", serve: releaseCursor, response: outcome{}, params: wait},
	}
}

func workerRoutes() []*route {
	const group = "api/logs/{name}/workers/{group}"
	read, wait, delay := []param{strongParam, timeoutParam}, []param{timeoutParam}, []param{delayParam, timeoutParam}
	return []*route{
		{method: "GET", path: group, summary: "Show the progress of a worker group", serve: showWorkers, response: workersInfo{}, params: read},
		{method: "DELETE", path: group, summary: "Delete a worker group", serve: deleteConsumer, response: outcome{}, params: wait},
		{method: "GET", path: group + "/seek", summary: "Show how many items a move of a worker group would skip and repeat", serve: planSeek, response: move{},
			params: []param{seekParam, timeoutParam}, required: []param{seekParam}},
		{method: "POST", path: group + "/seek", summary: "Move or create a worker group, and report the effect", serve: seekWorkers, response: moved{},
			params: []param{seekParam, orderByParam, stopParam, timeoutParam}, required: []param{seekParam}},
		{method: "POST", path: group + "/take", summary: "Claim the oldest ready item as a job; responds with 204 if none is ready, and once with 410 if the group has lost items",
			serve: takeItem, response: logJob{}, noContent: "No item is ready", claims: true, params: []param{leaseParam, waitParam, orderByParam, stopParam, startParam, existingParam, timeoutParam}},
		{method: "POST", path: group + "/jobs/batch", summary: "Extend, complete and claim several jobs without waiting", serve: runItemBatch, request: jobBatch{}, response: itemBatchResult{},
			repeatable: true, params: []param{leaseParam, orderByParam, stopParam, startParam, existingParam, timeoutParam}},
		{method: "POST", path: group + "/jobs/{id}/done", summary: "Complete a job", serve: doneJob, response: outcome{}, params: wait},
		{method: "POST", path: group + "/jobs/{id}/return", summary: "Release a job so that it can be claimed again", serve: returnJob, response: outcome{}, params: delay},
		{method: "POST", path: group + "/jobs/{id}/fail", summary: "Report a failed attempt with the error message in the body, and apply the retry policy", serve: failItem, request: stringValue{}, response: outcome{},
			params: []param{
				{"permanent", boolParam, "Make the job a dead letter without further attempts."},
				{"backoff", boolParam, "Accepted as for a queue. A worker group always applies its retry policy."},
				timeoutParam,
			}},
		{method: "POST", path: group + "/jobs/{id}/snooze", summary: "Release or postpone a job without counting the attempt", serve: snoozeJob, response: outcome{}, params: delay},
		{method: "POST", path: group + "/jobs/{id}/extend", summary: "Extend the lease of a job", serve: extendJob, response: outcome{}, repeatable: true, params: []param{leaseParam, timeoutParam}},
		{method: "POST", path: group + "/jobs/{id}/stable-id", summary: stableIDSummary, serve: getStableID, response: stableID{}, repeatable: true,
			params: []param{itemTimeParam, timeoutParam}, required: []param{itemTimeParam}},
		{method: "GET", path: group + "/jobs/failed", summary: "List the dead letters", serve: listFailedItems, response: failedItems{},
			params: []param{{"after", uint64Param, "Start after this offset. Pass the next field of the previous page."}, limitParam, timeoutParam}},
		{method: "POST", path: group + "/jobs/failed/retry", summary: "Make one or all dead letters ready", serve: retryFailedItems, response: outcome{},
			params: []param{{"offset", uint64Param, "Offset of the item. By default, all dead letters are retried."}, timeoutParam}},
		{method: "POST", path: group + "/jobs/failed/purge", summary: "Remove all dead letters", serve: purgeFailedItems, response: outcome{}, params: wait},
		{method: "GET", path: group + "/jobs/policy", summary: "Read the retry policy", serve: getWorkersPolicy, response: jobPolicy{}, params: read},
		{method: "PUT", path: group + "/jobs/policy", summary: "Replace the retry policy, and create the group if needed", serve: setWorkersPolicy, request: jobPolicy{}, response: outcome{},
			params: []param{orderByParam, stopParam, startParam, timeoutParam}},
	}
}

// consumerRef is the cursor or the worker group that a request addresses.
type consumerRef struct {
	log    *jsonLog
	path   pathValues
	params queryValues
}

// consumerOf returns the consumer in the path of a call to a log.
func consumerOf(c *call) consumerRef {
	return consumerRef{handleOf[*jsonLog](c), c.pathParams, c.params}
}

func (r consumerRef) cursor() *collections.Cursor[collections.JSON] {
	return r.log.Cursor(r.path["cursor"])
}

// workers returns the worker group in the path, with the order that the request names.
func (r consumerRef) workers(opts ...collections.WorkersOption) *collections.Workers[collections.JSON] {
	if field := queryParam(r.params, orderByParam.name, ""); field != "" {
		opts = append(opts, collections.OrderBy(field))
	}
	if queryParam(r.params, stopParam.name, false) {
		opts = append(opts, collections.StopAtDeadLetter())
	}
	return r.log.Workers(r.path["group"], opts...)
}

// startingWorkers is like workers, for a request that may create the group at a position that it names.
func (r consumerRef) startingWorkers() (*collections.Workers[collections.JSON], error) {
	start, err := r.params.logPosition(startParam.name, collections.Oldest())
	if err != nil {
		return nil, err
	}
	return r.workers(collections.StartAt(start)), nil
}

// withExisting returns the context for a call that creates the consumer in the path, unless the request forbids that.
func (q queryValues) withExisting(ctx context.Context) context.Context {
	if queryParam(q, existingParam.name, false) {
		return clientopt.WithExistingConsumer(ctx)
	}
	return ctx
}

// consumer has the methods that cursors and worker groups share.
type consumer interface {
	Delete(context.Context) (bool, error)
}

// consumer returns the cursor or the worker group in the path.
func (r consumerRef) consumer() consumer {
	if _, ok := r.path["cursor"]; ok {
		return r.cursor()
	}
	return r.workers()
}

// target returns the position to which a request moves the consumer.
func (r consumerRef) target() (collections.Position, error) {
	return parseLogPosition(seekParam.name, queryParam(r.params, seekParam.name, ""))
}

func seekCursor(ctx context.Context, c *call) (response, error) {
	to, err := consumerOf(c).target()
	if err == nil {
		err = consumerOf(c).cursor().Seek(ctx, to)
	}
	return response{value: outcome{OK: true}}, err
}

func seekWorkers(ctx context.Context, c *call) (response, error) {
	to, err := consumerOf(c).target()
	if err != nil {
		return response{}, err
	}
	m, err := consumerOf(c).workers().Move(ctx, to)
	return response{value: moved{outcome{OK: true}, move(m)}}, err
}

func planSeek(ctx context.Context, c *call) (response, error) {
	to, err := consumerOf(c).target()
	if err != nil {
		return response{}, err
	}
	m, err := consumerOf(c).workers().PlanMove(ctx, to)
	return response{value: move(m)}, err
}

func deleteConsumer(ctx context.Context, c *call) (response, error) {
	ok, err := consumerOf(c).consumer().Delete(ctx)
	return response{value: outcome{OK: ok}}, err
}

func showCursor(ctx context.Context, c *call) (response, error) {
	info, err := c.collection.logInfo(ctx)
	name := input.Text(c.pathParams["cursor"])
	at := slices.IndexFunc(info.Cursors, func(x cursorInfo) bool { return x.Name == name })
	switch {
	case err != nil:
		return response{}, err
	case at < 0:
		return response{}, notFoundf("cursor", "the log has no cursor %.80q", name)
	}
	return response{value: info.Cursors[at]}, nil
}

func acquireCursor(ctx context.Context, c *call) (response, error) {
	cursor := consumerOf(c).cursor()
	var pinned []clientopt.Batch
	lease, ok, err := cursor.AcquireLease(clientopt.CollectPinned(c.params.withExisting(ctx), &pinned), c.params.lease(), c.params.wait())
	switch {
	case err != nil:
		return response{}, err
	case !ok:
		return response{}, errorf(functions.Aborted, "the cursor %.80q has another reader", c.pathParams["cursor"])
	}
	err = c.releaseIfAbandoned(ctx, func(ctx context.Context) error { return cursor.ReleaseLease(ctx, lease.Token) })
	leaseTime := c.params.lease()
	return response{value: heldCursor{string(lease.Token), lease.From, lease.Offset, leaseTime.Milliseconds(), extendWait(leaseTime).Milliseconds(), pinned}}, err
}

// cursorResponse returns the response to an operation on the lease in the path.
func (v pathValues) cursorResponse(err error) (response, error) {
	if !errors.Is(err, collections.ErrLost) {
		return response{value: outcome{OK: true}}, err
	}
	return response{}, errorf(functions.Aborted, "the cursor is lost: lease %.40q was released or taken over, or the cursor was moved or deleted", v["id"]).asFinal()
}

func commitCursor(ctx context.Context, c *call) (response, error) {
	offset, ok := c.params["offset"].(uint64)
	if !ok {
		return response{}, invalidf("offset", "the parameter offset is missing")
	}
	return c.pathParams.cursorResponse(consumerOf(c).cursor().CommitLease(ctx, collections.LeaseToken(c.pathParams["id"]), offset))
}

func extendCursor(ctx context.Context, c *call) (response, error) {
	ctx = clientopt.WithExtendWait(ctx, c.params.wait())
	return c.pathParams.cursorResponse(consumerOf(c).cursor().ExtendLease(ctx, collections.LeaseToken(c.pathParams["id"]), c.params.lease()))
}

func releaseCursor(ctx context.Context, c *call) (response, error) {
	return c.pathParams.cursorResponse(consumerOf(c).cursor().ReleaseLease(ctx, collections.LeaseToken(c.pathParams["id"])))
}

// workersInfo describes a worker group of the log. It fails if the group does not exist.
func (h *heldCollection) workersInfo(ctx context.Context, group string) (workersInfo, error) {
	info, err := h.logInfo(ctx)
	name := input.Text(group)
	at := slices.IndexFunc(info.Workers, func(x workersInfo) bool { return x.Name == name })
	switch {
	case err != nil:
		return workersInfo{}, err
	case at < 0:
		return workersInfo{}, notFoundf("group", "the log has no worker group %.80q", name)
	}
	return info.Workers[at], nil
}

func showWorkers(ctx context.Context, c *call) (response, error) {
	info, err := c.collection.workersInfo(ctx, c.pathParams["group"])
	return response{value: info}, err
}

func getWorkersPolicy(ctx context.Context, c *call) (response, error) {
	info, err := c.collection.workersInfo(ctx, c.pathParams["group"])
	return response{value: info.Policy}, err
}

func setWorkersPolicy(ctx context.Context, c *call) (response, error) {
	policy, err := c.body.policy()
	if err == nil && policy.ResultTTL != 0 {
		err = invalidf("result_ttl", "a worker group keeps no results")
	}
	if err != nil {
		return response{}, err
	}
	w, err := consumerOf(c).startingWorkers()
	if err != nil {
		return response{}, err
	}
	return response{value: outcome{OK: true}}, w.SetPolicy(ctx, policy)
}

func takeItem(ctx context.Context, c *call) (response, error) {
	w, err := consumerOf(c).startingWorkers()
	if err != nil {
		return response{}, err
	}
	more := false
	j, ok, err := w.TakeLease(clientopt.WithMoreItems(withWorker(c.params.withExisting(ctx), c.http.Header), &more), c.params.lease(), c.params.wait())
	if err != nil || !ok {
		return response{}, err
	}
	err = c.releaseIfAbandoned(ctx, func(ctx context.Context) error { return w.FailLease(ctx, j.Token, collections.Snooze(0)) })
	out := logJobOf(j, c.params.lease())
	out.More = more
	return response{value: out}, err
}

func failItem(ctx context.Context, c *call) (response, error) {
	failure, err := c.body.failure()
	if err != nil {
		return response{}, err
	}
	var cause error = failure
	if queryParam(c.params, "permanent", false) {
		cause = collections.Permanent(cause)
	}
	_, token := c.pathParams.jobID()
	return c.pathParams.jobResponse(consumerOf(c).workers().FailLease(ctx, token, cause))
}

func listFailedItems(ctx context.Context, c *call) (response, error) {
	page, size := failedItems{Items: []failedItem{}}, 0
	ctx = clientopt.WithListing(ctx, &clientopt.Listing{After: queryParam(c.params, "after", uint64(0))})
	for f, err := range consumerOf(c).workers().FailedJobs(ctx) {
		switch {
		case err != nil:
			return response{}, err
		case len(page.Items) == c.params.limit() || size >= maxLogPageBytes:
			page.Next = strconv.FormatUint(page.Items[len(page.Items)-1].Offset, 10)
			return response{value: page}, nil
		}
		page.Items = append(page.Items, failedItem{itemOf(f.Item, f.Unavailable), f.Attempts, f.Worker, f.LastError, f.Traceback, f.FailedAt})
		size += len(f.Item.Value) + len(f.LastError) + len(f.Traceback)
	}
	return response{value: page}, nil
}

// countedResponse returns the response to a write that has changed n dead letters.
func countedResponse(n int, err error) (response, error) {
	return countResponse(collections.Outcome[int]{Value: n, OK: n > 0}, err)
}

func retryFailedItems(ctx context.Context, c *call) (response, error) {
	offset, single := c.params["offset"].(uint64)
	if !single {
		return countedResponse(consumerOf(c).workers().RetryFailed(ctx))
	}
	if ok, err := consumerOf(c).workers().Retry(ctx, offset); !ok {
		return countedResponse(0, err)
	}
	return countedResponse(1, nil)
}

func purgeFailedItems(ctx context.Context, c *call) (response, error) {
	return countedResponse(consumerOf(c).workers().PurgeFailed(ctx))
}
