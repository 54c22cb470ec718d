package web

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// This file handles the writes that a sequence number or a step identifies, and the sources that record them.

var (
	sourceParam   = param{"source", stringParam, "Name of the producer that has numbered its writes."}
	sequenceParam = param{"sequence", uint64Param, "Number of this append. The log accepts each number of a source once, without a time limit. An Idempotency-Key is then ignored."}
	previousParam = param{"previous", uint64Param, "Number of the source's previous append. If the log does not have it, the response is 409 with sequence_missing."}

	stepParam = param{"step", stringParam, "Name of this write among the writes for the job, item or batch."}

	firstOffsetParam = param{"first_offset", uint64Param, "Offset of the first item of a step's batch."}
	lastOffsetParam  = param{"last_offset", uint64Param, "Offset of the last item of that batch."}
	lastTimeParam    = param{"last_time", stringParam, "Time of the last item of that batch."}

	// itemParams identify a write by the job or the items that have caused it.
	itemParams = []param{stepParam, firstOffsetParam, lastOffsetParam, lastTimeParam, claimParam, firstTimeParam, itemTimeParam, strictParam}
)

// acceptingItems adds itemParams to the writes among the routes, and returns the routes.
func acceptingItems(routes []*route) []*route {
	for _, r := range routes {
		if r.writes() {
			r.params = slices.Concat(r.params, itemParams)
		}
	}
	return routes
}

// identifyWrite returns ctx with the identity that the parameters of a call give to its write. It returns nil if they give none.
func identifyWrite(ctx context.Context, c *call) (context.Context, error) {
	q := c.params
	switch {
	case !c.route.writes() || c.route.repeatable:
		return nil, nil
	case q.hasAny(claimParam):
		return identifyStep(ctx, c)
	case q.hasAny(stepParam, firstOffsetParam, lastOffsetParam, firstTimeParam, lastTimeParam, itemTimeParam, updateParam):
		return nil, invalidf(claimParam.name, "step, first_offset, last_offset, first_time, last_time, item_time and update require the parameter claim")
	case q.hasAny(sequenceParam):
		source, err := sourceOf(c)
		previous, sequence := queryParam(q, previousParam.name, uint64(0)), queryParam(q, sequenceParam.name, uint64(0))
		return collections.WithSequenceAfter(ctx, source, previous, sequence), err
	case q.hasAny(previousParam), q.hasAny(sourceParam) && slices.Contains(c.route.params, sequenceParam):
		return nil, invalidf(sequenceParam.name, "source and previous require the parameter sequence")
	default:
		return nil, nil
	}
}

// batchOffsets returns the offsets of a batch, which are required.
func (q queryValues) batchOffsets() (first, last uint64, err error) {
	first, last = queryParam(q, firstOffsetParam.name, uint64(0)), queryParam(q, lastOffsetParam.name, uint64(0))
	if first == 0 || first > last {
		err = invalidf(firstOffsetParam.name, "a batch requires a first_offset of at least 1, and a last_offset that is not lower")
	}
	return first, last, err
}

// time returns the value of a required parameter that is a time.
func (q queryValues) time(p param) (time.Time, error) {
	text := queryParam(q, p.name, "")
	t, err := time.Parse(time.RFC3339Nano, strings.ReplaceAll(text, " ", "+")) // In a query, the plus of a time zone means a space.
	if err != nil {
		return t, invalidf(p.name, "%s must be a time in RFC 3339 format, not %.64q", p.name, text)
	}
	return t, nil
}

// itemTime is like time, and rejects the times that a log cannot store.
func (q queryValues) itemTime(p param) (time.Time, error) {
	t, err := q.time(p)
	if err == nil && !time.Unix(0, max(t.UnixNano(), 0)).Equal(t) {
		err = invalidf(p.name, "%s is not the time of an item", p.name)
	}
	return t, err
}

// serveIdentified calls the route handler with the result of identifyWrite, and marks the response to a duplicate.
func serveIdentified(ctx context.Context, c *call) (response, error) {
	c.dedup.keyed = true
	ctx, isDuplicate := collections.DetectDuplicate(ctx)
	res, err := c.route.serve(ctx, c)
	c.dedup.final = c.params.isStep() && (err == nil || toProblem(err).final)
	switch v := res.value.(type) {
	case outcome:
		v.Duplicate = isDuplicate()
		res.value = v
	case pushed:
		v.Duplicate = isDuplicate()
		res.value = v
	case logSpan:
		v.Duplicate = isDuplicate()
		res.value = v
	}
	return res, err
}

// sequenceProblem converts the errors of sequence numbers and steps. It returns nil for other errors.
func sequenceProblem(err error) *problem {
	missing, forgotten := errors.Is(err, collections.ErrSequenceMissing), errors.Is(err, collections.ErrSequenceForgotten)
	overlap, finished := errors.Is(err, collections.ErrBatchOverlap), errors.Is(err, collections.ErrAlreadyFinished)
	reused := errors.Is(err, collections.ErrStepReused)
	if !missing && !forgotten && !overlap && !finished && !reused {
		return nil
	}
	p := errorf(functions.Aborted, "%v", err)
	p.SequenceMissing, p.SequenceForgotten, p.BatchOverlap, p.AlreadyFinished, p.StepReused = missing, forgotten, overlap, finished, reused
	return p
}

// sourceOf returns the value of sourceParam, which is required.
func sourceOf(c *call) (string, error) {
	source := queryParam(c.params, sourceParam.name, "")
	if input.Text(source) == "" || len(source) > collections.MaxIdempotencyKey {
		return "", invalidf(sourceParam.name, "the parameter source must have 1 to %d bytes", collections.MaxIdempotencyKey)
	}
	return source, nil
}

// sourceInfo is the JSON form of [collections.Source].
type sourceInfo struct {
	Name string    `json:"name"`
	Last uint64    `json:"last"`
	Time time.Time `json:"time,omitzero"`
}

// sourcePage is one page of the sources of a collection.
type sourcePage struct {
	Sources []sourceInfo `json:"sources"`
	Next    string       `json:"next,omitempty"` // value for the after parameter; empty on the last page
}

func sourceRoutes() (routes []*route) {
	for _, k := range kinds {
		if k.IsLock {
			continue
		}
		path := "api/" + k.path + "/{name}/sources"
		routes = append(routes,
			&route{method: "GET", path: path + "/list", summary: "List the sources of sequence numbers by name", serve: listSources, response: sourcePage{},
				params: []param{{"after", stringParam, "Start after this name. Pass the next field of the previous page."}, limitParam, timeoutParam}},
			&route{method: "POST", path: path + "/delete", summary: "Delete a source, so that its numbers are accepted again", serve: deleteSource, response: outcome{},
				params: []param{sourceParam, timeoutParam}, required: []param{sourceParam}})
	}
	return routes
}

func listSources(ctx context.Context, c *call) (response, error) {
	page, after := sourcePage{Sources: []sourceInfo{}}, queryParam(c.params, "after", "")
	truncate := func() {
		slices.SortFunc(page.Sources, func(a, b sourceInfo) int { return cmp.Compare(a.Name, b.Name) })
		end := min(c.params.limit(), len(page.Sources))
		for end < len(page.Sources) && page.Sources[end].Name == page.Sources[end-1].Name { // A page never ends within a name.
			end++
		}
		if end < len(page.Sources) || page.Next != "" {
			page.Sources, page.Next = page.Sources[:end], page.Sources[end-1].Name
		}
	}
	for s, err := range c.collection.Sources(ctx) {
		if err != nil {
			return response{}, err
		}
		if s.Name <= after || page.Next != "" && s.Name > page.Next {
			continue
		}
		page.Sources = append(page.Sources, sourceInfo(s))
		if len(page.Sources)%(2*c.params.limit()) == 0 {
			truncate()
		}
	}
	truncate()
	return response{value: page}, nil
}

func deleteSource(ctx context.Context, c *call) (response, error) {
	ok, err := c.collection.DeleteSource(ctx, queryParam(c.params, sourceParam.name, ""))
	return response{value: outcome{OK: ok}}, err
}
