package web

import (
	"context"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// retentionChange is the request to change the retention of a log. A missing field keeps its setting, and zero removes a limit.
type retentionChange struct {
	KeepBytes  *int64 `json:"keep_bytes,omitempty"`
	KeepFor    *int64 `json:"keep_for_ms,omitempty"`
	KeepUnread *bool  `json:"keep_unread,omitempty"`
}

var (
	beforeParam  = param{"before", stringParam, "Position of the first item to keep: " + positionSyntax + "."}
	initialParam = param{"initial", boolParam, "Change only the settings that were never set."}
)

func retentionRoutes() []*route {
	return []*route{
		{method: "PATCH", path: "api/logs/{name}/retention", summary: "Change the given retention settings; with keep_unread, a full log rejects appends with 507", serve: setRetention,
			request: retentionChange{}, response: outcome{}, params: []param{initialParam, timeoutParam}},
		{method: "POST", path: "api/logs/{name}/trim", summary: "Remove the items before a position, including unread items", serve: trimLog, response: outcome{},
			params: []param{beforeParam, timeoutParam}, required: []param{beforeParam}},
	}
}

// options returns an option for each field that is set.
func (r retentionChange) options() (limits []collections.Option, err error) {
	const maxKeepFor = math.MaxInt64 / int64(time.Millisecond)
	switch {
	case r == retentionChange{}:
		return nil, invalidf("", "the body must have keep_bytes, keep_for_ms or keep_unread")
	case r.KeepBytes != nil && *r.KeepBytes < 0:
		return nil, invalidf("keep_bytes", "keep_bytes cannot be negative")
	case r.KeepFor != nil && (*r.KeepFor < 0 || *r.KeepFor > maxKeepFor):
		return nil, invalidf("keep_for_ms", "keep_for_ms must be between 0 and %d", maxKeepFor)
	}
	if r.KeepBytes != nil {
		limits = append(limits, collections.KeepBytes(*r.KeepBytes))
	}
	if r.KeepFor != nil {
		limits = append(limits, collections.KeepFor(time.Duration(*r.KeepFor)*time.Millisecond))
	}
	switch {
	case r.KeepUnread == nil:
		return limits, nil
	case *r.KeepUnread:
		return append(limits, collections.KeepUnread()), nil
	default:
		return append(limits, collections.DiscardUnread()), nil
	}
}

func setRetention(ctx context.Context, c *call) (response, error) {
	var change retentionChange
	if err := c.body.decodeObject(&change); err != nil {
		return response{}, err
	}
	limits, err := change.options()
	if err != nil {
		return response{}, err
	}
	if queryParam(c.params, initialParam.name, false) {
		limits = append(limits, bridge.Collections.OnlyUnset().(collections.Option))
	}
	return response{value: outcome{OK: true}}, handleOf[*jsonLog](c).SetRetention(ctx, limits...)
}

func trimLog(ctx context.Context, c *call) (response, error) {
	before, err := parseLogPosition(beforeParam.name, queryParam(c.params, beforeParam.name, ""))
	if err == nil {
		err = handleOf[*jsonLog](c).Trim(ctx, before)
	}
	return response{value: outcome{OK: true}}, err
}
