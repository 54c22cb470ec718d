package web

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

type writeResult = collections.Outcome[collections.JSON]

// writeOp is a write that replaces or removes a value, with one function for each supported precondition.
type writeOp struct {
	// key is the key or list index, for error messages. It is empty for collections with a single value.
	key collections.JSON
	// load reads the current value from the local replica.
	load func() (collections.JSON, bool)
	// always writes unconditionally.
	always func() (writeResult, error)
	// ifAbsent writes only if no value exists. It is nil if the operation requires an existing value.
	ifAbsent func() (writeResult, error)
	// ifEqual writes only if the current value equals its argument. It is nil if the value cannot be replaced.
	ifEqual func(collections.JSON) (writeResult, error)
}

// equals returns a predicate that reports whether a value exists and equals want.
func equals(want collections.JSON) func(collections.JSON, bool) bool {
	return func(v collections.JSON, exists bool) bool { return exists && v == want }
}

// strongETag removes the prefix of a weak ETag. A proxy adds it when it compresses a response, but the tag still
// identifies the exact value.
func strongETag(etag string) string { return strings.TrimPrefix(strings.TrimSpace(etag), "W/") }

// listsETag reports whether the If-None-Match header of a read matches etag.
func listsETag(header, etag string) bool {
	for listed := range strings.SplitSeq(header, ",") {
		if strongETag(listed) == etag {
			return true
		}
	}
	return false
}

// checkConditionsSupported rejects a write with precondition headers that its route would ignore.
func (c *call) checkConditionsSupported() error {
	if c.route.conditional || isSafeMethod(c.http.Method) {
		return nil
	}
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if c.http.Header.Get(name) != "" {
			return invalidf(name, "this operation does not support preconditions; nothing was written")
		}
	}
	return nil
}

// conditionalWrite performs w if the request's preconditions hold. If-Match requires the value to have the given ETag
// or, with "*", to exist. "If-None-Match: *" requires that no value exists.
func (c *call) conditionalWrite(ctx context.Context, h handle, w *writeOp) (response, error) {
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
			err = w.preconditionFailed("a value already exists")
		}
		return writeResponse(o, err)
	case etag == "":
		return writeResponse(w.always())
	case w.ifEqual == nil:
		return response{}, invalidf("If-Match", "the value cannot be replaced")
	}
	for synced := false; ; {
		old, ok := w.load()
		if !ok || etag != "*" && etag != etagOf(old) {
			if synced {
				return response{}, w.preconditionFailed(fmt.Sprintf("the value does not match the ETag %s", etag))
			}
			if err := h.Strong(ctx); err != nil { // The local replica may be older than what the client has seen.
				return response{}, err
			}
			synced = true
			continue
		}
		if o, err := w.ifEqual(old); err != nil || o.OK {
			return writeResponse(o, err)
		}
	}
}

// preconditionFailed returns the 412 error for w.
func (w *writeOp) preconditionFailed(reason string) error {
	what := "nothing was written"
	if w.key != "" {
		what = fmt.Sprintf("nothing was written to %.80s", w.key)
	}
	return errorf(functions.FailedPrecondition, "%s: %s", what, reason).withStatus(http.StatusPreconditionFailed)
}
