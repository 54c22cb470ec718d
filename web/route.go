package web

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/scope"
)

// route is one operation of the API. The OpenAPI document is generated from the routes.
type route struct {
	method    string
	path      string // relative to the prefix, such as "api/maps/{name}/{key}"
	summary   string // for the OpenAPI document
	params    []param
	request   any    // a value of the request body's type; nil if there is no body
	response  any    // a value of the response body's type
	noContent string // description of the 204 response; empty if the route has none
	serve     func(context.Context, *call) (response, error)
	// stream is set instead of serve by routes that write the response themselves.
	stream func(http.ResponseWriter, *call) error
	// timeout is the default timeout of the route. Zero means defaultTimeout.
	timeout time.Duration
	// access is a narrow access, such as scope.Produce, that allows the route. With or without it, scope.Read allows a
	// read and scope.Write allows a write.
	access scope.Access

	// conditional is set if the route supports If-Match and If-None-Match.
	conditional bool
	// forwardsTrace is set if the route stores the request's trace context with the job that it pushes.
	forwardsTrace bool
	// claims is set if the route waits for a job or a lock. Such a request is canceled when its client disconnects, even
	// if it has an Idempotency-Key, and when the server shuts down.
	claims bool
	// queryKeyOnly is set if the key must be in the query.
	queryKeyOnly bool
	// repeatable is set if a write can be repeated at any server without deduplication. It ignores the Idempotency-Key
	// and Mosaik-Server headers.
	repeatable bool
	// neverStale is set if a read fails without a quorum, as if it had the parameter strong.
	neverStale bool

	metrics routeMetrics

	// The following fields are derived from path.
	segments []string // path, split at slashes
	resource string   // the segment below api/, such as "maps" or "functions"
	kind     *kind    // nil unless the path names a collection
}

// writes reports whether the route can have side effects.
func (r *route) writes() bool { return !isSafeMethod(r.method) }

// paged reports whether the route responds with a page of a listing.
func (r *route) paged() bool { return slices.Contains(r.params, limitParam) }

// param describes a query parameter.
type param struct {
	name        string
	kind        paramKind
	description string
}

type paramKind string

const (
	stringParam   paramKind = "text"
	stringsParam  paramKind = "texts" // may be repeated
	intParam      paramKind = "number"
	uint64Param   paramKind = "offset"
	durationParam paramKind = "span" // parsed by time.ParseDuration
	boolParam     paramKind = "flag"
)

const (
	// keyParam is the query parameter that replaces the keySegment of a path. It is the safe form: clients and proxies
	// normalize paths, but leave queries unchanged.
	keyParam   = "key"
	keySegment = "{" + keyParam + "}"

	// getSegment may end the path of a read that has keyParam. It gives the read a distinct path in the OpenAPI
	// document, which cannot distinguish operations by their query parameters.
	getSegment = "get"
)

// queryKeyPath returns the path of the route for requests with keyParam. It is empty if the route has no key.
func (r *route) queryKeyPath() string {
	before, after, ok := strings.Cut(r.path, "/"+keySegment)
	switch {
	case !ok:
		return ""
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
	pathParams map[string]string // by name, unescaped
	params     map[string]any    // parsed query parameters; read them with queryParam
	heartbeat  time.Duration     // interval that the client has asked for; zero if it has not
	body       []byte
	plain      bool // the Content-Type is neither JSON nor binary
	binary     bool // the Content-Type is application/octet-stream

	idempotencyKey string // empty if the call has none or ignores it
	dedup          dedupMode
	keyed          bool // the collection stores the idempotency key, or another identity of the write
	final          bool // every repetition of the request gets the same response

	collection *cachedCollection   // set by openCollection, cleared by release
	types      *collections.Status // set by loadTypes; only the types and the version are meaningful
	readMemory *reservation        // nil unless the call reads a page or may read a large value
	waitEnd    time.Time           // when a call with a wait stops waiting for a quorum; zero for other calls
	stale      bool                // reads may return stale data
}

// repeatable reports whether a write can be repeated at any server without an idempotency key.
func (c *call) repeatable() bool {
	return c.route.repeatable || c.params[sequenceParam.name] != nil || c.params[itemParam.name] != nil
}

// timeoutParam is accepted by every route that can block.
var timeoutParam = param{"timeout", durationParam, "Timeout of the request. The default is 10s and the maximum is 5m."}

const (
	defaultTimeout = 10 * time.Second
	maxTimeout     = 5 * time.Minute
)

// parseQuery parses and validates the query parameters. It rejects parameters that the route does not declare.
func (c *call) parseQuery(query url.Values) error {
	for name, values := range query {
		at := slices.IndexFunc(c.route.params, func(p param) bool { return p.name == name })
		if at < 0 && name != keyParam {
			return c.route.unknownParam(name, query.Has(keyParam))
		}
		if len(values) > 1 && (at < 0 || c.route.params[at].kind != stringsParam) {
			return invalidf(name, "parameter %s is repeated %d times", name, len(values))
		}
		if at < 0 { // The key is one of the path parameters.
			continue
		}
		v, err := c.route.params[at].kind.parse(name, values)
		if err != nil {
			return err
		}
		if c.params == nil {
			c.params = make(map[string]any)
		}
		c.params[name] = v
	}
	if queryParam(c, "limit", defaultLimit) == 0 {
		return invalidf("limit", "limit must be at least 1")
	}
	if lease := queryParam(c, "lease", defaultLease); lease < minLease {
		return invalidf("lease", "lease %v is shorter than the minimum of %v", lease, minLease)
	}
	return nil
}

// unknownParam returns the error for a query parameter that r does not declare.
func (r *route) unknownParam(name string, hasKey bool) error {
	var names []string
	for _, p := range r.params {
		names = append(names, p.name)
	}
	if hasKey {
		names = append(names, keyParam)
	}
	if names == nil {
		return invalidf(name, "unknown parameter %.40q", name)
	}
	return invalidf(name, "unknown parameter %.40q; valid parameters: %s", name, strings.Join(names, ", "))
}

func (k paramKind) parse(name string, values []string) (any, error) {
	v := values[0]
	switch k {
	case stringsParam:
		return values, nil
	case intParam:
		n, err := strconv.ParseUint(v, 10, 31)
		if err != nil {
			return nil, invalidf(name, "%s must be a non-negative integer, not %.40q", name, v)
		}
		return int(n), nil
	case uint64Param:
		n, err := strconv.ParseUint(v, 10, 64)
		if err != nil {
			return nil, invalidf(name, "%s must be an integer from 0 to 2^64-1, not %.40q", name, v)
		}
		return n, nil
	case durationParam:
		d, err := time.ParseDuration(v)
		if err != nil || d < 0 {
			return nil, invalidf(name, "%s must be a duration such as 30s, 1500ms or 5m, not %.40q", name, v)
		}
		return d, nil
	case boolParam:
		if v == "" {
			return true, nil
		}
		b, err := strconv.ParseBool(v)
		if err != nil {
			return nil, invalidf(name, "%s must be true or false, not %.40q", name, v)
		}
		return b, nil
	default:
		return v, nil
	}
}

// queryParam returns the value of a parsed query parameter, or def if the request does not have it.
func queryParam[T any](c *call, name string, def T) T {
	if v, ok := c.params[name].(T); ok {
		return v
	}
	return def
}
