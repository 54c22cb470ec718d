package web

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/functions"
)

// route is a kind of request to the interface.
type route struct {
	method string
	path   string // below the prefix, such as "api/maps/{name}/{key}"
	does   string // for the OpenAPI document, as all that is not a function
	params []param
	takes  any    // a value of the type of the body; nil: there is none
	gives  any    // a value of the type of the answer
	empty  string // when there is no answer; empty: there is always one
	serve  func(context.Context, *call) (answer, error)
	stream func(http.ResponseWriter, *call) error // in place of serve: it writes the answer itself
	usual  time.Duration                          // the timeout, if it is not the usual one

	conditional bool // it takes the headers If-Match and If-None-Match
	claims      bool // it takes a job or a lock, so it ends when the client disconnects, also with an Idempotency-Key

	segments []string // of path
}

// param is a parameter in the query of a request.
type param struct {
	name string
	kind paramKind
	does string
}

type paramKind string

const (
	text   paramKind = "text"
	texts  paramKind = "texts" // may be given several times
	number paramKind = "number"
	span   paramKind = "span" // a time.Duration
	flag   paramKind = "flag"
)

const (
	// keyParam is the query parameter that replaces the keySegment of a path. It is the safe form: clients and proxies
	// normalize paths, but leave queries unchanged.
	keyParam   = "key"
	keySegment = "{" + keyParam + "}"

	// getSegment may end the path of a read that has keyParam. It gives the read a path of its own in the OpenAPI document,
	// which cannot tell it from the listing by a query parameter.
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

// find returns the route for a request, and the parts of the path that stand for the names in it.
func (s *site) find(method, path string, query url.Values) (*route, map[string]string, error) {
	segments := strings.Split(path, "/")
	for i, part := range segments {
		var err error
		if segments[i], err = url.PathUnescape(part); err != nil {
			return nil, nil, wrongf("", "the path cannot be read: %v", err)
		}
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var allowed []string
	for _, r := range s.routes {
		parts, ok := r.match(segments, query)
		if ok && r.method == method {
			return r, parts, nil
		}
		if ok && !slices.Contains(allowed, r.method) {
			allowed = append(allowed, r.method)
		}
	}
	if allowed != nil {
		return nil, nil, failf(functions.Unimplemented, "%s is not possible here, but %s", method, strings.Join(allowed, ", ")).with(http.StatusMethodNotAllowed)
	}
	if len(segments) > 1 && strings.TrimSuffix(segments[1], "s") == listKind.name {
		return nil, nil, failf(functions.NotFound, "there is nothing at %.80q: a vec is a list here, at api/lists/NAME", path)
	}
	return nil, nil, failf(functions.NotFound, "there is nothing at %.80q: api/openapi.json has all paths. Pass a key that contains a slash in the query parameter key, because proxies may decode %%2F", path)
}

// match reports whether a path is one of the route. If the query has a key, the path has none.
func (r *route) match(segments []string, query url.Values) (map[string]string, bool) {
	parts, rest := make(map[string]string), segments
	given := false
	for _, want := range r.segments {
		if want == keySegment && query.Has(keyParam) {
			parts[keyParam], given = query.Get(keyParam), true
			continue
		}
		if len(rest) == 0 {
			return nil, false
		}
		if name, ok := strings.CutPrefix(want, "{"); ok && rest[0] != "" {
			parts[strings.TrimSuffix(name, "}")] = rest[0]
		} else if want != rest[0] {
			return nil, false
		}
		rest = rest[1:]
	}
	if given && r.method == http.MethodGet && len(rest) == 1 && rest[0] == getSegment {
		rest = nil
	}
	return parts, len(rest) == 0 && given == query.Has(keyParam)
}

// call is a request to the interface, as its route handles it.
type call struct {
	*site
	http   *http.Request
	out    http.ResponseWriter // nil if the client may be gone
	sent   bool                // the route has written the answer itself
	route  *route
	parts  map[string]string // of the path
	params map[string]any    // of the query, by their kinds
	body   []byte
	plain  bool    // the body is text of whatever type is wanted, not JSON
	binary bool    // the body is bytes
	opened *opened // the collection that the call is about
}

// timeoutParam is what all requests have that may wait.
var timeoutParam = param{"timeout", span, "How long the request may wait, 10s if it is not given, and 5m at most."}

const (
	timeoutUsual = 10 * time.Second
	timeoutMost  = 5 * time.Minute
)

// parse reads the parameters of the query. It refuses those that the route does not have.
func (c *call) parse(query url.Values) error {
	c.params = make(map[string]any)
	params := c.route.params
	if query.Has(keyParam) {
		params = append(slices.Clip(params), param{name: keyParam, kind: text}) // match has taken it
	}
	for name, values := range query {
		at := slices.IndexFunc(params, func(p param) bool { return p.name == name })
		if at < 0 {
			var names []string
			for _, p := range params {
				names = append(names, p.name)
			}
			if names == nil {
				return wrongf(name, "there is no parameter %.40q", name)
			}
			return wrongf(name, "there is no parameter %.40q, but %s", name, strings.Join(names, ", "))
		}
		kind := params[at].kind
		if len(values) > 1 && kind != texts {
			return wrongf(name, "%s is given %d times", name, len(values))
		}
		v, err := kind.parse(name, values)
		if err != nil {
			return err
		}
		c.params[name] = v
	}
	if get(c, "limit", limitUsual) == 0 {
		return wrongf("limit", "limit is 0, want at least 1")
	}
	if lease := get(c, "lease", leaseUsual); lease < leaseLeast {
		return wrongf("lease", "a lease of %v is shorter than %v", lease, leaseLeast)
	}
	return nil
}

func (k paramKind) parse(name string, values []string) (any, error) {
	v := values[0]
	switch k {
	case texts:
		return values, nil
	case number:
		n, err := strconv.ParseUint(v, 10, 31)
		if err != nil {
			return nil, wrongf(name, "%s is %.40q, and must be a whole number from 0 on", name, v)
		}
		return int(n), nil
	case span:
		d, err := time.ParseDuration(v)
		if err != nil || d < 0 {
			return nil, wrongf(name, "%s is %.40q, and must be a time such as 30s, 1500ms or 5m", name, v)
		}
		return d, nil
	case flag:
		if v == "" {
			return true, nil
		}
		b, err := strconv.ParseBool(v)
		if err != nil {
			return nil, wrongf(name, "%s is %.40q, and must be true or false", name, v)
		}
		return b, nil
	default:
		return v, nil
	}
}

// get returns a parameter of the query, or what it is if it is not given.
func get[T any](c *call, name string, otherwise T) T {
	if v, ok := c.params[name].(T); ok {
		return v
	}
	return otherwise
}
