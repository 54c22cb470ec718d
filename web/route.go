package web

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/scope"
)

// route is one operation of the API. The OpenAPI document is generated from the routes.
type route struct {
	method    string
	path      string // relative to the prefix, such as "api/maps/{name}/{key}"
	summary   string // for the OpenAPI document
	params    []param
	required  []param // the elements of params without which a request fails
	request   any     // a value of the request body's type; nil if there is no body
	response  any     // a value of the response body's type
	noContent string  // description of the 204 response; empty if the route has none
	serve     func(context.Context, *call) (response, error)
	// stream is set instead of serve by routes that write the response themselves.
	stream func(http.ResponseWriter, *call) error
	// timeout is the default timeout of the route. Zero means defaultTimeout.
	timeout     time.Duration
	changesMeta bool // the route changes the shared state of the storage nodes
	// access is a narrow access, such as scope.Produce, that allows the route. With or without it, scope.Read allows a
	// read and scope.Write allows a write.
	access scope.Access

	// conditional is set if the route supports If-Match and If-None-Match.
	conditional bool
	// claims is set if the route waits for a lease. Such a request is canceled when its client disconnects, even
	// if it has an Idempotency-Key, and when the server shuts down.
	claims bool
	// repeatable is set if a write can be repeated at any server without deduplication. It ignores the Idempotency-Key
	// and Mosaik-Server headers.
	repeatable bool

	metrics routeMetrics

	// The following fields are derived from path.
	segments []string // path, split at slashes
	resource string   // the segment below api/, such as "maps" or "functions"
	kind     *kind    // nil unless the path names a collection
}

// writes reports whether the route can have side effects.
func (r *route) writes() bool { return !isSafeMethod(r.method) }

// mayRemoveValue reports whether the result of the route may be the only copy of a value. Such a result waits for memory for up to
// maxTimeout, whatever the timeout of its request is.
func (r *route) mayRemoveValue() bool {
	return r.kind != nil && r.writes() && !r.claims && !r.repeatable
}

// largeResult is the size in bytes from which a response counts forResults.
const largeResult = 1 << 20

// memoryUse returns the part of the budget for a response of the route.
func (r *route) memoryUse(size int) memoryUse {
	switch {
	case r.stream != nil:
		return forSubscribers
	case size < largeResult:
		return forMediumResults
	}
	return forResults
}

const (
	// keyParam is the query parameter that replaces the keySegment of a path. It is the safe form: clients and proxies
	// normalize paths, but leave queries unchanged.
	keyParam   = "key"
	keySegment = "{" + keyParam + "}"

	// getSegment may end the path of a read that has keyParam. It gives the read a distinct path in the OpenAPI
	// document, which cannot distinguish operations by their query parameters.
	getSegment = "get"
)

// urlPath returns the path that the OpenAPI document lists for r. It lacks the key, which is a query parameter.
func (r *route) urlPath() string {
	before, after, ok := strings.Cut(r.path, "/"+keySegment)
	switch {
	case !ok:
		return r.path
	case r.method == http.MethodGet:
		return before + after + "/" + getSegment
	default:
		return before + after
	}
}

// call holds the state of one API request.
type call struct {
	*server
	http       *http.Request
	w          http.ResponseWriter // nil if the call may outlive the HTTP request
	sent       bool                // the route has written the response itself
	route      *route
	pathParams pathValues
	params     queryValues
	heartbeat  time.Duration // interval that the client has asked for; zero if it has not
	body       requestBody
	dedup      deduplication

	collection heldCollection // acquired by openCollection
	stepSource heldCollection // the queue or the log of a step, during serveOnce
	results    responseMemory
}

// repeatable reports whether a write can be repeated at any server without an idempotency key.
func (c *call) repeatable() bool {
	return c.route.repeatable || c.params.hasAny(sequenceParam, claimParam)
}

// waits reports whether the call is a long poll or an event stream.
func (c *call) waits() bool { return c.route.claims || c.route.stream != nil || c.params.wait() != 0 }

// timeoutParam is accepted by every route that can block.
var timeoutParam = param{"timeout", durationParam, "Timeout of the request. The default is 10s, or more on a slow link, and the maximum is 5m."}

const (
	defaultTimeout = 10 * time.Second
	maxTimeout     = 5 * time.Minute
)
