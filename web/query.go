package web

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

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
	cursorParam   paramKind = "cursor" // a pageCursor
	uint64Param   paramKind = "offset"
	durationParam paramKind = "span" // parsed by time.ParseDuration
	boolParam     paramKind = "flag"
)

// queryValues holds the query parameters of a request by name. It has only the parameters that the route declares, and each
// value has the Go type of its paramKind.
type queryValues map[string]any

// parseQuery parses and validates the query parameters. It rejects parameters that the route does not declare.
func (r *route) parseQuery(query url.Values) (q queryValues, err error) {
	for name, values := range query {
		at := slices.IndexFunc(r.params, func(p param) bool { return p.name == name })
		if at < 0 && name != keyParam {
			return nil, r.unknownParam(name, query.Has(keyParam))
		}
		if len(values) > 1 && (at < 0 || r.params[at].kind != stringsParam) {
			return nil, invalidf(name, "parameter %s is repeated %d times", name, len(values))
		}
		if at < 0 { // The key is one of the path parameters.
			continue
		}
		v, err := r.params[at].kind.parse(name, values)
		if err != nil {
			return nil, err
		}
		if q == nil {
			q = make(queryValues)
		}
		q[name] = v
	}
	if queryParam(q, "limit", defaultLimit) == 0 {
		return nil, invalidf("limit", "limit must be at least 1")
	}
	if lease := queryParam(q, "lease", defaultLease); lease < minLease {
		return nil, invalidf("lease", "lease %v is shorter than the minimum of %v", lease, minLease)
	}
	return q, nil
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
func queryParam[T any](q queryValues, name string, def T) T {
	if v, ok := q[name].(T); ok {
		return v
	}
	return def
}

// hasAny reports whether the request has one of the parameters.
func (q queryValues) hasAny(params ...param) bool {
	return slices.ContainsFunc(params, func(p param) bool { return q[p.name] != nil })
}

// wait returns how long the client wants to wait for a job or a lock.
func (q queryValues) wait() time.Duration {
	return min(queryParam(q, "wait", time.Duration(0)), maxTimeout)
}

// lease returns the lease duration that the client requested.
func (q queryValues) lease() time.Duration {
	return min(queryParam(q, "lease", defaultLease), maxLease)
}

// delay returns the value of delayParam.
func (q queryValues) delay() time.Duration { return queryParam(q, "delay", time.Duration(0)) }

// limit returns the page size.
func (q queryValues) limit() int { return min(queryParam(q, "limit", defaultLimit), maxLimit) }

// logPosition returns the value of a parameter that is a position, or def if the request does not have it.
func (q queryValues) logPosition(name string, def collections.Position) (collections.Position, error) {
	text, ok := q[name].(string)
	if !ok {
		return def, nil
	}
	return parseLogPosition(name, text)
}
