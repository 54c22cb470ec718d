package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/functions"
)

// routes returns all routes. If several match a request, the first is used.
func routes() []*route {
	return indexRoutes(slices.Concat(aboutRoutes(), openAPIRoutes(), statusRoutes(), followRoutes(), backupRoutes(),
		acceptingItems(slices.Concat(mapRoutes(), setRoutes(), listRoutes(), cellRoutes(), queueRoutes())),
		jobRoutes(), jobResultRoutes(), scheduleRoutes(), acceptingItems(jobAdminRoutes()),
		lockRoutes(), ephemeralRoutes(), logRoutes(), sourceRoutes(), functionRoutes(), functionWorkerRoutes(), streamRoutes()))
}

// indexRoutes sets the fields that are derived from the paths.
func indexRoutes(all []*route) []*route {
	for _, r := range all {
		r.segments = strings.Split(r.path, "/")
		r.resource = r.segments[min(1, len(r.segments)-1)]
		for _, k := range kinds {
			if k.path == r.resource && len(r.segments) > 2 {
				r.kind = k
			}
		}
	}
	return all
}

// maxSegments is the number of path segments that findRoute holds without an allocation.
const maxSegments = 8

// findRoute returns the route that matches a request, and the values of its path parameters.
func (s *server) findRoute(method, path string, query url.Values) (*route, map[string]string, error) {
	segments := make([]string, 0, maxSegments)
	for part := range strings.SplitSeq(path, "/") {
		text, err := url.PathUnescape(part)
		if err != nil {
			return nil, nil, invalidf("", "invalid path: %v", err)
		}
		segments = append(segments, text)
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	resource, hasKey := segments[min(1, len(segments)-1)], query.Has(keyParam)
	var allowed []string
	for _, r := range s.routes {
		if r.method == method && r.resource == resource && r.match(segments, hasKey) {
			return r, r.pathParams(segments, query), nil
		}
	}
	for _, r := range s.routes {
		if r.match(segments, hasKey) && !slices.Contains(allowed, r.method) {
			allowed = append(allowed, r.method)
		}
	}
	if allowed != nil {
		return nil, nil, methodNotAllowed(method, allowed)
	}
	if len(segments) > 1 && strings.TrimSuffix(resource, "s") == listKind.Name {
		return nil, nil, errorf(functions.NotFound, "unknown path %.80q: the path of a vec is api/lists/NAME", path)
	}
	return nil, nil, errorf(functions.NotFound, "unknown path %.80q: api/openapi.json lists all paths. Pass a key that contains a slash in the query parameter key, because proxies may decode %%2F", path)
}

// methodNotAllowed returns the error for a path that supports only other methods. GET implies HEAD.
func methodNotAllowed(method string, allowed []string) *problem {
	p := errorf(functions.Unimplemented, "method %s not allowed; use one of %s", method, strings.Join(allowed, ", "))
	p.allow = strings.Replace(strings.Join(allowed, ", "), http.MethodGet, "GET, HEAD", 1)
	return p.withStatus(http.StatusMethodNotAllowed)
}

// match reports whether the path segments match r. If the query has a key, the path must omit the key segment.
func (r *route) match(segments []string, hasKey bool) bool {
	keyUsed := false
	for _, want := range r.segments {
		switch {
		case hasKey && want == keySegment:
			keyUsed = true
		case want == keySegment && r.queryKeyOnly:
			return false
		case len(segments) == 0 || segments[0] != want && (want[0] != '{' || segments[0] == ""):
			return false
		default:
			segments = segments[1:]
		}
	}
	if keyUsed && r.method == http.MethodGet && len(segments) == 1 && segments[0] == getSegment {
		return true
	}
	return len(segments) == 0 && keyUsed == hasKey
}

// pathParams returns the path parameters of a request that matches r.
func (r *route) pathParams(segments []string, query url.Values) map[string]string {
	params := make(map[string]string)
	for _, want := range r.segments {
		if want == keySegment && query.Has(keyParam) {
			params[keyParam] = query.Get(keyParam)
			continue
		}
		if want[0] == '{' {
			params[want[1:len(want)-1]] = segments[0]
		}
		segments = segments[1:]
	}
	return params
}
