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
func (s *server) findRoute(method, path string, query url.Values) (*route, pathValues, error) {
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
	if !hasKey && s.hasKeyInPath(method, segments) { // A client could take a 404 for a missing key.
		return nil, nil, invalidf(keyParam, "invalid path %.80q: pass the key in the query instead, as ?key=KEY", path)
	}
	if len(segments) > 1 && strings.TrimSuffix(resource, "s") == listKind.Name {
		return nil, nil, errorf(functions.NotFound, "unknown path %.80q: the path of a vec is api/lists/NAME", path)
	}
	return nil, nil, errorf(functions.NotFound, "unknown path %.80q: api/openapi.json lists all paths. Pass keys in the query parameter key", path)
}

// hasKeyInPath reports whether a request would match a route if one segment of its path were the query parameter key.
func (s *server) hasKeyInPath(method string, segments []string) bool {
	return slices.ContainsFunc(s.routes, func(r *route) bool {
		i := slices.Index(r.segments, keySegment)
		return r.method == method && i >= 0 && i < len(segments) && r.match(slices.Concat(segments[:i], segments[i+1:]), true)
	})
}

// methodNotAllowed returns the error for a path that supports only other methods. GET implies HEAD.
func methodNotAllowed(method string, allowed []string) *problem {
	p := errorf(functions.Unimplemented, "method %s not allowed; use one of %s", method, strings.Join(allowed, ", "))
	p.allow = strings.Replace(strings.Join(allowed, ", "), http.MethodGet, "GET, HEAD", 1)
	return p.withStatus(http.StatusMethodNotAllowed)
}

// match reports whether the path segments match r. The query has the key, so the path omits that segment.
func (r *route) match(segments []string, hasKey bool) bool {
	keyUsed := false
	for _, want := range r.segments {
		switch {
		case want == keySegment:
			keyUsed = true
		case len(segments) == 0 || segments[0] != want && (want[0] != '{' || segments[0] == ""):
			return false
		default:
			segments = segments[1:]
		}
	}
	if keyUsed && r.method == http.MethodGet && len(segments) == 1 && segments[0] == getSegment {
		return hasKey
	}
	return len(segments) == 0 && keyUsed == hasKey
}

// pathValues holds the parameters in the path of a request by name, unescaped.
type pathValues map[string]string

// pathParams returns the path parameters of a request that matches r.
func (r *route) pathParams(segments []string, query url.Values) pathValues {
	params := make(pathValues)
	for _, want := range r.segments {
		if want == keySegment {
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
