package web

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/web/internal/schema"
)

// Markers for route.request and route.response, used where no fixed Go type describes the body.
type (
	// has the type of the collection's values, the function's request or response, or the stream's items
	anyValue        struct{}
	numberValue     struct{} // a JSON number
	stringValue     struct{} // a JSON string or plain text
	eventStreamBody struct{} // server-sent events
	archiveBody     struct{} // a tar archive
)

func openAPIRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/openapi.json", summary: "Get this OpenAPI document, with the current types of all functions and streams and of this node's collections",
			serve: getOpenAPI, response: map[string]any{},
			params: []param{{"all", boolParam, "Include the types of all collections, and not only of those that this node has open."}}},
	}
}

// object is a JSON object.
type object = map[string]any

// typedResource is a collection, function or stream with known types. It gets dedicated paths in the document.
type typedResource struct {
	path      string // path of the generic routes, such as api/maps/{name}/{key}
	name      string
	request   any // JSON Schema of the request body
	response  any
	streaming bool // the response is a stream
}

const (
	maxTypedResources   = 200 // per document
	describeConcurrency = 16
	describeTimeout     = 2 * time.Second  // for one collection, and for the whole request without the all parameter
	describeAllTimeout  = 10 * time.Second // for the whole request with the all parameter
)

func getOpenAPI(ctx context.Context, c *call) (response, error) {
	timeout := describeTimeout
	if queryParam(c.params, "all", false) {
		timeout = describeAllTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout+c.allowance())
	defer cancel()
	return response{value: c.openAPIDocument(c.collectTypes(ctx))}, nil
}

// openAPIDocument returns the OpenAPI document for all routes and the given resources.
func (s *server) openAPIDocument(resources []typedResource) object {
	schemas := schema.New("#/components/schemas/")
	paths := make(map[string]object)
	ids := make(map[string]bool)
	add := func(r *route, path string, t typedResource) {
		path = "/" + path
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(r.method)] = r.operation(operationID(r.method, path, ids), path, t, schemas)
	}
	addRoute := func(r *route, path string) {
		add(r, path, typedResource{request: object{}, response: object{}})
		for _, t := range resources {
			if r.path == t.path && (r.request == anyValue{} || r.response == anyValue{}) {
				add(r, strings.Replace(path, "{name}", url.PathEscape(t.name), 1), t)
			}
		}
	}
	for _, hasKey := range []bool{false, true} { // This order decides which operation gets an ID without a suffix.
		for _, r := range s.routes {
			if slices.Contains(r.segments, keySegment) == hasKey {
				addRoute(r, r.urlPath())
			}
		}
	}
	components := object{"schemas": schemas.All(), "headers": responseHeaders}
	out := object{
		"openapi": "3.1.0",
		"info": object{
			"title": "mosaik", "version": "1",
			"description": "Collections, functions and streams of a mosaik network. Pass keys in the query parameter key. " +
				"Names are percent-encoded in paths, so a name that contains a slash needs a proxy that does not decode paths.",
		},
		"servers": []object{{"url": ".."}}, "paths": paths, "components": components,
	}
	if s.options.usesTokens() {
		components["securitySchemes"] = object{"token": object{"type": "http", "scheme": "bearer"}}
		out["security"] = []object{{"token": []string{}}}
	}
	return out
}

// operationID returns an ID that is not yet in taken, and adds it. A numeric suffix distinguishes names such as
// get-user and get_user.
func operationID(method, path string, taken map[string]bool) string {
	words := strings.ToLower(method) + "_" + strings.Join(strings.FieldsFunc(path, func(x rune) bool { return !isAlphanumeric(x) }), "_")
	id := words
	for n := 2; taken[id]; n++ {
		id = words + "_" + strconv.Itoa(n)
	}
	taken[id] = true
	return id
}

// operation returns the OpenAPI operation object for r at path.
func (r *route) operation(id, path string, t typedResource, schemas *schema.Set) object {
	params := []object{}
	for part := range strings.SplitSeq(path, "/") {
		if name, ok := strings.CutPrefix(part, "{"); ok {
			params = append(params, object{"name": strings.TrimSuffix(name, "}"), "in": "path", "required": true, "schema": object{"type": "string"}})
		}
	}
	if slices.Contains(r.segments, keySegment) {
		params = append(params, object{"name": keyParam, "in": "query", "required": true, "schema": stringParam.schema(),
			"description": "The key: unquoted if the collection has string keys, and JSON otherwise."})
	}
	for _, p := range r.params {
		query := object{"name": p.name, "in": "query", "description": p.description, "schema": p.kind.schema()}
		if slices.Contains(r.required, p) {
			query["required"] = true
		}
		params = append(params, query)
	}
	if r.conditional {
		params = append(params,
			object{"name": "If-Match", "in": "header", "description": "Write only if the value has this ETag. With *, write only if a value exists.", "schema": object{"type": "string"}},
			object{"name": "If-None-Match", "in": "header", "description": "With *, write only if no value exists.", "schema": object{"type": "string"}})
	}
	for _, name := range []string{"traceparent", "tracestate", "baggage"} {
		params = append(params, object{"name": name, "in": "header", "schema": stringParam.schema(),
			"description": "Part of the W3C trace context, which the request continues."})
	}
	if !isSafeMethod(r.method) && !t.streaming {
		params = append(params, object{"name": "Idempotency-Key", "in": "header", "schema": object{"type": "string"},
			"description": "A random string that is unique to the request and reused for its retries, so that the request takes effect at most once."})
		params = append(params, object{"name": idempotencyHeader, "in": "header", "schema": object{"type": "string"},
			"description": "With the value replicated, the request fails unless every server will recognize its Idempotency-Key."})
		params = append(params, object{"name": serverHeader, "in": "header", "schema": object{"type": "string"},
			"description": "The value from an earlier response, for a request that only one server can deduplicate, such as a function call. Send the same value with every attempt of a request: any other server rejects the request with 409."})
	}
	out := object{"operationId": id, "summary": r.summary, "parameters": params}
	switch r.request {
	case nil:
	case anyValue{}:
		out["requestBody"] = object{"required": true, "content": object{"application/json": object{"schema": t.request}}}
	case stringValue{}:
		// Code generators reject text/plain as a second content type.
		out["requestBody"] = object{"description": "Plain text is also accepted.", "content": object{"application/json": object{"schema": stringParam.schema()}}}
	case numberValue{}:
		out["requestBody"] = object{"content": object{"application/json": object{"schema": object{"type": "number"}}}}
	default:
		out["requestBody"] = object{"content": object{"application/json": object{"schema": schemas.Of(r.request)}}}
	}
	body, contentType := t.response, "application/json"
	switch r.response {
	case anyValue{}:
		if t.streaming {
			contentType = "application/jsonl"
		}
	case archiveBody{}:
		body, contentType = object{"type": "string", "format": "binary"}, archiveType
	case eventStreamBody{}:
		body, contentType = object{"type": "string"}, "text/event-stream"
	default:
		body = schemas.Of(r.response)
	}
	headers := headerRefs(serverHeader)
	success := object{"description": "Success", "headers": headers, "content": object{contentType: object{"schema": body}}}
	if r.method == http.MethodGet && r.response == (anyValue{}) {
		success["headers"] = headerRefs(serverHeader, staleHeader, "ETag")
	} else if slices.Contains(r.params, strongParam) {
		success["headers"] = headerRefs(serverHeader, staleHeader)
	}
	failure := object{"description": "Error", "headers": headers, "content": object{"application/json": object{"schema": schemas.Of(problem{})}}}
	responses := object{"200": success, "default": failure}
	if r.noContent != "" {
		responses["204"] = object{"description": r.noContent, "headers": headers}
	}
	out["responses"] = responses
	return out
}

// responseHeaders describes the headers that [headerRefs] refers to.
var responseHeaders = object{
	"ETag":       object{"description": "Identifies the value. Send it as If-Match to write only if the value has not changed.", "schema": stringParam.schema()},
	staleHeader:  object{"description": "Present if a read with strong=false was served while no quorum was reachable.", "schema": stringParam.schema()},
	serverHeader: object{"description": "Identifies the server process. It changes when the server restarts.", "schema": stringParam.schema()},
}

// headerRefs returns the headers object of a response.
func headerRefs(names ...string) object {
	refs := object{}
	for _, name := range names {
		refs[name] = object{"$ref": "#/components/headers/" + name}
	}
	return refs
}

func isAlphanumeric(x rune) bool {
	return x >= 'a' && x <= 'z' || x >= 'A' && x <= 'Z' || x >= '0' && x <= '9'
}

// schema returns the JSON Schema of a parameter.
func (k paramKind) schema() object {
	switch k {
	case stringsParam:
		return object{"type": "array", "items": object{"type": "string"}}
	case intParam, uint64Param:
		return object{"type": "integer", "minimum": 0}
	case cursorParam:
		return object{"type": []string{"string", "integer"}, "minimum": 0}
	case durationParam:
		return object{"type": "string", "examples": []string{"30s"}}
	case boolParam:
		return object{"type": "boolean"}
	default:
		return object{"type": "string"}
	}
}

// typeFetcher fetches the types of up to maxTypedResources resources, describeConcurrency at a time.
type typeFetcher struct {
	remaining int           // number of resources that may still be fetched
	slots     chan struct{} // semaphore
	wg        sync.WaitGroup

	mu    sync.Mutex // guards found
	found []typedResource
}

// start calls fetch in a goroutine for each name. It skips the remaining names at the limit, or once ctx is done.
func (f *typeFetcher) start(ctx context.Context, names []string, fetch func(name string) (typedResource, bool)) {
	for _, name := range names {
		f.remaining--
		if f.remaining < 0 || ctx.Err() != nil {
			return
		}
		f.slots <- struct{}{}
		f.wg.Go(func() {
			defer func() { <-f.slots }()
			if t, ok := fetch(name); ok {
				t.name = name
				f.mu.Lock()
				defer f.mu.Unlock()
				f.found = append(f.found, t)
			}
		})
	}
}

// wait returns the results, sorted by name so that operation IDs are stable.
func (f *typeFetcher) wait() []typedResource {
	f.wg.Wait()
	slices.SortFunc(f.found, func(a, b typedResource) int { return strings.Compare(a.name, b.name) })
	return f.found
}

// collectTypes fetches the types of the network's functions, streams and collections. It omits resources whose types do
// not arrive in time.
func (c *call) collectTypes(ctx context.Context) []typedResource {
	fetcher := &typeFetcher{remaining: maxTypedResources, slots: make(chan struct{}, describeConcurrency)}
	fetcher.start(ctx, c.visible("function", c.advertised(functionsOf)), func(name string) (typedResource, bool) {
		s, err := c.schemas.get(ctx, c, name)
		return typedResource{path: "api/functions/{name}", request: schemaOf(s.RequestCodec, s.Request), response: schemaOf(s.AnswerCodec, s.Answer), streaming: s.Stream}, err == nil
	})
	producers := producersByStream(c.net)
	fetcher.start(ctx, c.visible("stream", c.advertised(streamsOf)), func(name string) (typedResource, bool) {
		codecName, description, err := streams.SchemaOf(ctx, c.net, producers[name], name)
		return typedResource{path: "api/streams/{name}", request: schemaOf(codecName, description)}, err == nil
	})
	for _, k := range kinds {
		if k.IsLock {
			continue
		}
		path := "api/" + k.path + "/{name}"
		if k.get != nil {
			path += "/" + keySegment
		} else if k == listKind {
			path += "/{position}"
		}
		names := c.advertised(k.namesAt)
		if !queryParam(c.params, "all", false) {
			local := k.namesAt(c.net.Discovery().Catalog().Local())
			names = slices.DeleteFunc(names, func(name string) bool {
				return !slices.Contains(local, name) && !c.handles.has(collectionKey{k.Name, name})
			})
		}
		fetcher.start(ctx, c.visible(k.Name, names), func(name string) (typedResource, bool) {
			ctx, cancel := context.WithTimeout(ctx, describeTimeout+c.allowance())
			defer cancel()
			o, err := c.handles.get(ctx, k, name)
			if err != nil {
				return typedResource{}, false
			}
			defer c.handles.put(o)
			if !o.wasOnline.Load() {
				_ = o.Online(ctx) // Status reports the error.
			}
			s, err := o.Status(collections.WithStaleReads(ctx))
			if err != nil || s.Values == nil {
				return typedResource{}, false
			}
			codecName, description, _ := strings.Cut(s.Values[len(s.Values)-1], " ")
			value := schemaOf(codecName, description)
			return typedResource{path: path, request: value, response: value}, true
		})
	}
	return fetcher.wait()
}

// producersByStream maps each stream name to one of its producers, preferring the local node.
func producersByStream(net *mosaik.Network) map[string]discovery.PeerID {
	out := make(map[string]discovery.PeerID)
	add := func(p discovery.PeerInfo) {
		for _, name := range streamsOf(p) {
			out[name] = p.ID()
		}
	}
	catalog := net.Discovery().Catalog()
	for p := range catalog.Peers() {
		add(p)
	}
	add(catalog.Local())
	return out
}

// schemaOf returns the JSON Schema of a type. If it cannot be derived, the schema accepts any value.
func schemaOf(name, description string) any {
	if text, err := codec.JSONSchema(name, description); err == nil {
		return text
	}
	return json.RawMessage("{}")
}
