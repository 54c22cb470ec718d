package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

type writeResult = collections.Outcome[collections.JSON]

// writeOp is a write that replaces or removes a value, with one function for each supported precondition.
type writeOp struct {
	// key is the key or list index, for error messages. It is empty for collections with a single value.
	key collections.JSON
	// reported is the value of the outcome after a precondition has held. If it is empty, that is the previous value.
	reported collections.JSON
	// load reads the current value.
	load func() (collections.JSON, bool, error)
	// always writes unconditionally.
	always func() (writeResult, error)
	// ifAbsent writes only if no value exists. It is nil if the operation requires an existing value.
	ifAbsent func() (writeResult, error)
	// ifEqual writes only if the current value equals old. It is nil if the value cannot be replaced.
	ifEqual func(ctx context.Context, old collections.JSON) (writeResult, error)
}

// strongETag removes the prefix of a weak ETag. A proxy adds it when it compresses a response, but the tag still
// identifies the exact value.
func strongETag(etag string) string { return strings.TrimPrefix(strings.TrimSpace(etag), "W/") }

// listsETag reports whether the lines of an If-Match or If-None-Match header match an existing value. etag is empty if the
// value has none.
func listsETag(lines []string, etag string) bool {
	for _, line := range lines {
		for listed := range strings.SplitSeq(line, ",") {
			listed = strongETag(listed)
			if listed == "*" || listed == etag && etag != "" {
				return true
			}
		}
	}
	return false
}

// checkReadConditions evaluates the preconditions of a successful read, whose ETag may be empty.
func checkReadConditions(h http.Header, etag string) (notModified bool, err error) {
	if lines := h["If-Match"]; lines != nil && !listsETag(lines, etag) {
		return false, errorf(functions.FailedPrecondition, "the value does not match the If-Match header").withStatus(http.StatusPreconditionFailed)
	}
	return listsETag(h["If-None-Match"], etag), nil
}

// writeHeaders lists the headers that restrict when or how a write is applied, in canonical form.
var writeHeaders = []string{"If-Match", "If-None-Match", idempotencyKeyHeader, idempotencyHeader, serverHeader, valuesHeader}

// checkWriteHeaders rejects a write that would otherwise be applied without a restriction that its client has asked for:
// one of writeHeaders has several values, If-Match is empty, or the route does not support preconditions.
func (r *route) checkWriteHeaders(h http.Header) error {
	if !r.writes() {
		return nil
	}
	if !r.conditional {
		if err := rejectConditions(h); err != nil {
			return err
		}
	}
	for _, name := range writeHeaders {
		switch values := h[name]; {
		case len(values) == 0:
		case slices.ContainsFunc(values, func(v string) bool { return v != values[0] }):
			return invalidf(name, "the header %s has %d values; nothing was written", name, len(values))
		case name == "If-Match" && strongETag(values[0]) == "": // An empty list matches no value; see RFC 9110, section 13.1.1.
			return preconditionFailed("", "the header If-Match has no ETag")
		}
	}
	return nil
}

// rejectConditions returns an error if the request has precondition headers.
func rejectConditions(h http.Header) error {
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if h[name] != nil {
			return invalidf(name, "this operation does not support preconditions; nothing was written")
		}
	}
	return nil
}

// conditionalWrite performs w if the request's preconditions hold. If-Match requires the value to have the given ETag
// or, with "*", to exist. "If-None-Match: *" requires that no value exists.
func (c *call) conditionalWrite(ctx context.Context, w *writeOp) (response, error) {
	etag, ifNoneMatch := strongETag(c.http.Header.Get("If-Match")), c.http.Header.Get("If-None-Match")
	switch {
	case ifNoneMatch != "" && (ifNoneMatch != "*" || etag != ""):
		return response{}, invalidf("If-None-Match", `a write accepts either "If-None-Match: *" or If-Match with an ETag`)
	case strings.Contains(etag, ","):
		return response{}, invalidf("If-Match", "If-Match must contain a single ETag")
	case ifNoneMatch != "" && w.ifAbsent == nil:
		return response{}, invalidf("If-None-Match", "this operation requires an existing value")
	case ifNoneMatch != "":
		o, err := w.ifAbsent()
		if err == nil && !o.OK {
			err = preconditionFailed(w.key, "a value already exists")
		}
		o.Value = w.reported
		return writeResponse(withFirstValue(ctx, c, o, err))
	case etag == "":
		return writeResponse(w.always())
	case w.ifEqual == nil:
		return response{}, invalidf("If-Match", "the value cannot be replaced")
	default:
		return writeResponse(c.writeIfMatch(ctx, w, etag))
	}
}

// writeIfMatch performs w if the value has an ETag.
func (c *call) writeIfMatch(ctx context.Context, w *writeOp, etag string) (writeResult, error) {
	for {
		old, ok, err := w.load()
		if err != nil {
			return writeResult{}, err
		}
		if !ok || etag != "*" && etag != etagOf(old) {
			break
		}
		// A conflict must not use up the idempotency key, because the next value may match too.
		o, err := w.ifEqual(writeid.Tentative(ctx), old)
		if err == nil && o.Duplicate && c.params.isStep() { // The first attempt may have replaced another value.
			break
		}
		o.Value = cmp.Or(w.reported, old)
		if err != nil || o.OK {
			return o, err
		}
		if c.dedup.keyed { // The key may be recorded as failed, in which case every further attempt fails.
			if now, _, err := w.load(); err != nil || now == old {
				break
			}
		}
	}
	o, applied, err := c.dedup.skipWrite(ctx, &c.collection) // An earlier attempt may have changed the value.
	if err == nil && !applied {
		err = preconditionFailed(w.key, fmt.Sprintf("the value does not match the ETag %s", etag))
	}
	if !c.params.isStep() { // The outcome of a step already has the reported value.
		o.Value = cmp.Or(w.reported, o.Value)
	}
	o.OK = true
	return o, err
}

// preconditionFailed returns the 412 error for a write to key, which may be empty.
func preconditionFailed(key collections.JSON, reason string) *problem {
	what := "nothing was written"
	if key != "" {
		what = fmt.Sprintf("nothing was written to %.80s", key)
	}
	return errorf(functions.FailedPrecondition, "%s: %s", what, reason).withStatus(http.StatusPreconditionFailed).asFinal()
}
