package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// logItem is an item of a log.
type logItem struct {
	Offset uint64          `json:"offset"`
	Time   time.Time       `json:"time,omitzero"`
	Value  json.RawMessage `json:"value,omitempty"`
	Error  string          `json:"error,omitempty"` // why the item has no value
	// Resume is the position after the item.
	Resume collections.Position `json:"resume"`
	Trace  traceContext         `json:"trace,omitzero"` // of the append
}

// logPage is one page of a log.
type logPage struct {
	Items []logItem            `json:"items"`
	Next  collections.Position `json:"next"` // value for the from parameter
	More  bool                 `json:"more"` // the page has ended before the range
}

// logSpan holds the offsets of an append.
type logSpan struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Duplicate is set if an earlier append with the same sequence number, or item and step, was applied instead.
	Duplicate bool `json:"duplicate,omitempty"`
}

// sourceSequence is the highest sequence number of a source.
type sourceSequence struct {
	Sequence *uint64 `json:"sequence"` // nil if the log has accepted none
}

// logInfo is the JSON form of [collections.LogInfo].
type logInfo struct {
	Oldest     uint64        `json:"oldest"`
	Next       uint64        `json:"next"`
	Bytes      int64         `json:"bytes"`
	OldestTime time.Time     `json:"oldest_time,omitzero"`
	KeepBytes  int64         `json:"keep_bytes"`
	KeepFor    int64         `json:"keep_for_ms"`
	Cursors    []cursorInfo  `json:"cursors"`
	Workers    []workersInfo `json:"workers"`
	KeepUnread bool          `json:"keep_unread,omitempty"`
	MaxBytes   int64         `json:"max_bytes,omitempty"` // size at which a log without a size limit rejects appends
}

// positionSyntax ends the description of a parameter that is a position.
const positionSyntax = "oldest, next, an offset, a time in RFC 3339 format, or the resume field of an item"

var fromParam = param{"from", stringParam, "Position of the first item: " + positionSyntax + ". The default is oldest."}

var ifNextParam = param{"if_next", uint64Param, "Append only if the first item gets this offset. Otherwise the response is 412 with the log's next offset."}

// maxLogPageBytes is the size of the values after which a page ends.
const maxLogPageBytes = 4 << 20

func logRoutes() []*route {
	appending := slices.Concat([]param{ifNextParam, sourceParam, sequenceParam, previousParam}, itemParams, []param{timeoutParam})
	return slices.Concat([]*route{
		logKind.listRoute(),
		{method: "GET", path: "api/logs/{name}", summary: "Show the offsets, the retention and the consumers of a log", serve: showLog, response: logInfo{}, params: []param{strongParam, timeoutParam}},
		{method: "POST", path: "api/logs/{name}", summary: "Append the request body", serve: appendItem, access: scope.Produce, request: anyValue{}, response: logSpan{}, params: appending},
		{method: "POST", path: "api/logs/{name}/batch", summary: "Append the elements of a JSON array atomically", serve: appendBatch, access: scope.Produce, request: []json.RawMessage{}, response: logSpan{}, params: appending},
		{method: "GET", path: "api/logs/{name}/sequence", summary: "Read the highest sequence number that the log has accepted from a source", serve: showSequence, access: scope.Produce, response: sourceSequence{},
			params: []param{sourceParam, timeoutParam}, required: []param{sourceParam}},
		{method: "GET", path: "api/logs/{name}/items", summary: "Read items; responds with 410 if retention has removed the first one", serve: readLog, response: logPage{},
			params: []param{fromParam, {"to", stringParam, "Position before which to stop. The default is next."}, limitParam, timeoutParam,
				{waitParam.name, durationParam, "How long to wait for an item at from. The default is not to wait, and the maximum is 5m."}}},
		{method: "GET", path: tailPath, summary: "Receive items as server-sent events; Last-Event-ID resumes at any server", stream: serveTail, response: eventStreamBody{},
			params: []param{fromParam, heartbeatParam, tokenParam}},
	}, retentionRoutes(), allowedBy(scope.Consume, cursorRoutes()), allowedBy(scope.Consume, workerRoutes()))
}

// logProblem converts the errors that only logs have. It returns nil for other errors.
func logProblem(err error) *problem {
	if e, ok := errors.AsType[*collections.TrimmedError](err); ok {
		p := errorf(functions.OutOfRange, "%v", e).withStatus(http.StatusGone)
		p.Lost, p.Oldest, p.Estimated = e.Lost, e.Oldest, e.Estimated
		return p
	}
	if errors.Is(err, clientopt.ErrConsumerDeleted) { // Clients would retry after 409, the status of ErrLost.
		return notFoundf(existingParam.name, "%v", err)
	}
	if errors.Is(err, collections.ErrLogFull) {
		p := errorf(functions.ResourceExhausted, "%v", err).withStatus(http.StatusInsufficientStorage)
		p.LogFull = true
		return p
	}
	if errors.Is(err, collections.ErrHistoryChanged) {
		p := errorf(functions.Aborted, "%v", err)
		p.HistoryChanged = true
		return p
	}
	return nil
}

// parseLogPosition parses a position. field names the parameter or header.
func parseLogPosition(field, text string) (collections.Position, error) {
	p, err := collections.ParsePosition(text)
	if at := strings.LastIndexByte(text, ' '); err != nil && at >= 0 { // In a query, the plus of a time zone means a space.
		p, err = collections.ParsePosition(text[:at] + "+" + text[at+1:])
	}
	if err != nil {
		return p, invalidf(field, "%s must be %s, not %.64q", field, positionSyntax, text)
	}
	return p, nil
}

// itemOf converts an item. unavailable is the reason why it has no value, or nil.
func itemOf(item collections.Item[collections.JSON], unavailable error) logItem {
	out := logItem{Offset: item.Offset, Time: item.Time, Value: rawJSON(item.Value), Resume: item.Resume(), Trace: traceContextOf(item.TraceContext(context.Background()))}
	if unavailable != nil {
		out.Error = unavailable.Error()
	}
	return out
}

func showLog(ctx context.Context, c *call) (response, error) {
	info, err := c.collection.logInfo(ctx)
	return response{value: info}, err
}

func (h *heldCollection) logInfo(ctx context.Context) (logInfo, error) {
	i, err := h.Client.(*jsonLog).Info(ctx)
	out := logInfo{i.Oldest, i.Next, i.Bytes, i.OldestTime, i.KeepBytes, i.KeepFor.Milliseconds(), []cursorInfo{}, []workersInfo{}, i.KeepUnread, i.MaxBytes}
	for _, x := range i.Cursors {
		out.Cursors = append(out.Cursors, cursorInfo{progressOf(x.Progress), x.Reader})
	}
	for _, x := range i.Workers {
		out.Workers = append(out.Workers, workersInfo{progressOf(x.Progress), x.OrderBy, x.Jobs.Taken, x.Jobs.Delayed, x.Jobs.Failed, jobPolicyOf(x.Policy), x.Jobs.Dropped, x.Note, x.StopAtDeadLetter})
	}
	return out, err
}

func appendItem(ctx context.Context, c *call) (response, error) {
	return c.appendToLog(ctx, func() ([]collections.JSON, error) {
		value, err := c.body.as(c.collection.types.Values[0])
		return []collections.JSON{value}, err
	})
}

func appendBatch(ctx context.Context, c *call) (response, error) {
	values, err := batchItems(ctx, c)
	if err != nil {
		return response{}, err
	}
	res, err := c.appendToLog(ctx, func() ([]collections.JSON, error) { return values, nil })
	if _, ok := errors.AsType[*codec.FieldError](err); ok {
		p := toProblem(err)
		p.Message = err.Error() // It names the item.
		err = errors.Join(p, err)
	}
	return res, err
}

// appendToLog appends the values that body returns once the log has types. A first append declares JSON values.
func (c *call) appendToLog(ctx context.Context, body func() ([]collections.JSON, error)) (response, error) {
	if err := c.collection.declareTypes(ctx, c.net, func() (jsoncollection.ClientOpener, error) {
		return jsoncollection.TypedClient(logKind.Name, clientopt.JSON), nil
	}); err != nil {
		return response{}, err
	}
	values, err := body()
	if err != nil {
		return response{}, err
	}
	span, err := appendValues(ctx, c, values)
	return response{value: logSpan{First: span.First, Last: span.Last}}, err
}

// appendValues appends values if the condition of the call holds.
func appendValues(ctx context.Context, c *call, values []collections.JSON) (collections.Span, error) {
	next, conditional := c.params[ifNextParam.name].(uint64)
	if !conditional {
		return handleOf[*jsonLog](c).Append(ctx, values...)
	}
	span, ok, err := handleOf[*jsonLog](c).AppendIf(ctx, next, values...)
	if ok || err != nil {
		return span, err
	}
	p := preconditionFailed("", fmt.Sprintf("the log's next offset is %d, not %d", span.First, next))
	p.Next, p.final = span.First, span.First > next || c.params.isStep() // A shorter log may still reach the offset.
	return span, p
}

func showSequence(ctx context.Context, c *call) (response, error) {
	source, err := sourceOf(c)
	if err != nil {
		return response{}, err
	}
	n, ok, err := handleOf[*jsonLog](c).LastSequence(ctx, source)
	if !ok {
		return response{value: sourceSequence{}}, err
	}
	return response{value: sourceSequence{&n}}, err
}

// readLog returns a page without gaps. If retention overtakes the read, the page ends, and the next request fails.
func readLog(ctx context.Context, c *call) (response, error) {
	from, err := c.params.logPosition(fromParam.name, collections.Oldest())
	if err != nil {
		return response{}, err
	}
	to, err := c.params.logPosition("to", collections.Next())
	if err != nil {
		return response{}, err
	}
	if c.params.wait() > 0 {
		if from, err = c.awaitItem(ctx, from); err != nil {
			return response{}, err
		}
	}
	l, page, size := handleOf[*jsonLog](c), logPage{Items: []logItem{}}, 0
	for item, err := range l.Read(ctx, from, to) {
		trimmed := errors.Is(err, collections.ErrTrimmed)
		page.More = len(page.Items) == c.params.limit() || size >= maxLogPageBytes || trimmed && len(page.Items) > 0
		if page.More {
			break
		}
		if err != nil && !errors.Is(err, collections.ErrUndecodable) {
			return response{}, err
		}
		out := itemOf(item, err)
		page.Items, page.Next = append(page.Items, out), out.Resume
		size += len(out.Value) + len(out.Trace.Baggage)
	}
	if len(page.Items) == 0 {
		page.Next, _, err = l.Resolve(ctx, from)
	}
	return response{value: page}, err
}

// awaitItem waits until the log has an item at a position or the call's wait has passed. It returns a position that still
// addresses that item, which "next" would not.
func (c *call) awaitItem(ctx context.Context, from collections.Position) (_ collections.Position, err error) {
	l := handleOf[*jsonLog](c)
	if from == collections.Next() {
		if from, _, err = l.Resolve(ctx, from); err != nil {
			return from, err
		}
		c.params[fromParam.name] = from.String() // for a repetition of the read
	}
	waiting, cancel := context.WithTimeout(ctx, c.params.wait())
	defer cancel()
	for range l.Tail(waiting, from) { // Read reports any error again, so it is ignored here.
		break
	}
	c.results.release() // Read fetches the item again.
	return from, nil
}
