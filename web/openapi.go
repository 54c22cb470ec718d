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

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/web/internal/schema"
)

// What a route takes or gives, where that depends on the types of what it is about.
type (
	anyValue struct{} // a value of the collection, an argument or an answer of the function, or an item of the stream
	oneOrTwo struct{} // a number
	lines    struct{} // one JSON text in a line, or events
)

func openAPIRoutes() []*route {
	return []*route{
		{method: "GET", path: "api/openapi.json", does: "Describe this interface as an OpenAPI document, with the types that functions, streams and the collections on this node have now",
			serve: getOpenAPI, gives: map[string]any{},
			params: []param{{"all", flag, "Open all collections, so that their types are there, too. This node then has a copy of each for five minutes."}}},
	}
}

// object is a JSON object.
type object = map[string]any

// typed is something with types of its own, which gets a path of its own in the document.
type typed struct {
	path    string // of the routes that are meant, such as api/maps/{name}/{key}
	name    string
	takes   any // JSON Schema of what is sent
	gives   any
	several bool // the answer is a stream
}

const (
	describeMost    = 200 // things with types of their own in one document
	describeAtOnce  = 16
	describeTimeout = 2 * time.Second  // for each of them
	describeLongest = 10 * time.Second // for all, if collections must be opened
)

func getOpenAPI(ctx context.Context, c *call) (answer, error) {
	longest := describeTimeout
	if get(c, "all", false) {
		longest = describeLongest
	}
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	return answer{value: c.document(c.describe(ctx))}, nil
}

// document returns the OpenAPI document.
func (s *site) document(own []typed) object {
	schemas := schema.New("#/components/schemas/")
	paths := make(map[string]object)
	ids := make(map[string]bool)
	add := func(r *route, path string, t typed) {
		path = "/" + path
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(r.method)] = r.operation(operationID(r.method, path, ids), path, t, schemas)
	}
	addRoute := func(r *route, path string) {
		add(r, path, typed{takes: object{}, gives: object{}})
		for _, t := range own {
			if r.path == t.path && (r.takes == anyValue{} || r.gives == anyValue{}) {
				add(r, strings.Replace(path, "{name}", url.PathEscape(t.name), 1), t)
			}
		}
	}
	for _, r := range s.routes {
		addRoute(r, r.path)
	}
	for _, r := range s.routes { // These come last, so that they never take the id of an operation above.
		if path := r.queryKeyPath(); path != "" {
			addRoute(r, path)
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
	if s.options.token != nil {
		components["securitySchemes"] = object{"token": object{"type": "http", "scheme": "bearer"}}
		out["security"] = []object{{"token": []string{}}}
	}
	return out
}

// operationID returns an id that is not among those taken, and adds it. Names such as get-user and get_user have the same words.
func operationID(method, path string, taken map[string]bool) string {
	words := strings.ToLower(method) + "_" + strings.Join(strings.FieldsFunc(path, func(x rune) bool { return !isWord(x) }), "_")
	id := words
	for n := 2; taken[id]; n++ {
		id = words + "_" + strconv.Itoa(n)
	}
	taken[id] = true
	return id
}

// operation describes a route at a path.
func (r *route) operation(id, path string, t typed, schemas *schema.Set) object {
	params := []object{}
	for part := range strings.SplitSeq(path, "/") {
		if name, ok := strings.CutPrefix(part, "{"); ok {
			params = append(params, object{"name": strings.TrimSuffix(name, "}"), "in": "path", "required": true, "schema": object{"type": "string"}})
		}
	}
	keyInPath := strings.Contains(path, keySegment)
	if !keyInPath && slices.Contains(r.segments, keySegment) {
		params = append(params, object{"name": keyParam, "in": "query", "required": true, "schema": text.schema(),
			"description": "The key: text if the keys of the collection are strings, and JSON otherwise."})
	}
	for _, p := range r.params {
		params = append(params, object{"name": p.name, "in": "query", "description": p.does, "schema": p.kind.schema()})
	}
	if r.conditional {
		params = append(params,
			object{"name": "If-Match", "in": "header", "description": "Write only if the value has this ETag, or if there is one: *.", "schema": object{"type": "string"}},
			object{"name": "If-None-Match", "in": "header", "description": "Write only if there is no value: *.", "schema": object{"type": "string"}})
	}
	if !safe(r.method) && !t.several {
		params = append(params, object{"name": "Idempotency-Key", "in": "header", "schema": object{"type": "string"},
			"description": "A new random text for each request, and the same one when it is repeated: it has its effect once."})
		params = append(params, object{"name": serverHeader, "in": "header", "schema": object{"type": "string"},
			"description": "The value from an earlier response. Send the same value with every attempt of a request: any other server refuses the request with 409."})
	}
	out := object{"operationId": id, "summary": r.does, "parameters": params}
	if keyInPath {
		out["deprecated"] = true
		out["description"] = "Use " + r.method + " /" + r.queryKeyPath() + " with the query parameter key. " +
			"Behind a proxy that decodes paths, a key in the path that contains ../ addresses another collection."
	}
	switch r.takes {
	case nil:
	case anyValue{}:
		out["requestBody"] = object{"required": true, "content": object{"application/json": object{"schema": t.takes}}}
	default:
		out["requestBody"] = object{"content": object{"application/json": object{"schema": object{"type": "number"}}}}
	}
	given, kind := t.gives, "application/json"
	switch r.gives {
	case anyValue{}:
		if t.several {
			kind = "application/jsonl"
		}
	case lines{}:
		given, kind = object{"type": "string"}, "text/event-stream"
	default:
		given = schemas.Of(r.gives)
	}
	headers := headerRefs(serverHeader)
	done := object{"description": "Done", "headers": headers, "content": object{kind: object{"schema": given}}}
	if r.method == http.MethodGet && r.gives == (anyValue{}) {
		done["headers"] = headerRefs(serverHeader, "ETag")
	}
	problems := object{"description": "An error", "headers": headers, "content": object{"application/json": object{"schema": schemas.Of(problem{})}}}
	responses := object{"200": done, "default": problems}
	if r.empty != "" {
		responses["204"] = object{"description": r.empty, "headers": headers}
	}
	out["responses"] = responses
	return out
}

// responseHeaders describes the headers that [headerRefs] refers to.
var responseHeaders = object{
	"ETag":       object{"description": "Identifies the value. Send it as If-Match to write only if the value has not changed.", "schema": text.schema()},
	serverHeader: object{"description": "Identifies the server process. It changes when the server restarts.", "schema": text.schema()},
}

// headerRefs returns the headers object of a response.
func headerRefs(names ...string) object {
	refs := object{}
	for _, name := range names {
		refs[name] = object{"$ref": "#/components/headers/" + name}
	}
	return refs
}

func isWord(x rune) bool {
	return x >= 'a' && x <= 'z' || x >= 'A' && x <= 'Z' || x >= '0' && x <= '9'
}

// schema returns the JSON Schema of a parameter.
func (k paramKind) schema() object {
	switch k {
	case texts:
		return object{"type": "array", "items": object{"type": "string"}}
	case number:
		return object{"type": "integer", "minimum": 0}
	case span:
		return object{"type": "string", "examples": []string{"30s"}}
	case flag:
		return object{"type": "boolean"}
	default:
		return object{"type": "string"}
	}
}

// describe asks for the types of what the network has. What does not answer in time is left out.
func (c *call) describe(ctx context.Context) []typed {
	var (
		asking sync.WaitGroup
		mu     sync.Mutex
		out    []typed
		left   = describeMost
	)
	slots := make(chan struct{}, describeAtOnce)
	each := func(names []string, ask func(name string) (typed, bool)) {
		for _, name := range names {
			if left--; left < 0 || ctx.Err() != nil {
				return
			}
			slots <- struct{}{}
			asking.Go(func() {
				defer func() { <-slots }()
				if t, ok := ask(name); ok {
					t.name = name
					mu.Lock()
					defer mu.Unlock()
					out = append(out, t)
				}
			})
		}
	}
	each(c.offered(functionsOf), func(name string) (typed, bool) {
		s, err := c.schemas.get(ctx, c, name)
		return typed{path: "api/functions/{name}", takes: schemaOf(s.RequestCodec, s.Request), gives: schemaOf(s.AnswerCodec, s.Answer), several: s.Stream}, err == nil
	})
	producers := c.producersOf()
	each(c.offered(streamsOf), func(name string) (typed, bool) {
		codecName, description, err := streams.SchemaOf(ctx, c.net, producers[name], name)
		return typed{path: "api/streams/{name}", takes: schemaOf(codecName, description)}, err == nil
	})
	for _, k := range kinds {
		if k == lockKind {
			continue
		}
		path := "api/" + k.path + "/{name}"
		if k.get != nil {
			path += "/" + keySegment
		} else if k == listKind {
			path += "/{position}"
		}
		names := k.groups(c.net.Discovery().Catalog().Local()) // the node has copies of these
		if get(c, "all", false) {
			names = c.offered(k.groups)
		}
		each(names, func(name string) (typed, bool) {
			ctx, cancel := context.WithTimeout(ctx, describeTimeout)
			defer cancel()
			o, err := c.shelf.take(ctx, k, name)
			if err != nil {
				return typed{}, false
			}
			defer c.shelf.leave(o)
			_ = o.When().Online(ctx) // an offline one may have types, too
			s := o.Status()
			if s.Values == nil {
				return typed{}, false
			}
			codecName, description, _ := strings.Cut(s.Values[len(s.Values)-1], " ")
			value := schemaOf(codecName, description)
			return typed{path: path, takes: value, gives: value}, true
		})
	}
	asking.Wait()
	slices.SortFunc(out, func(a, b typed) int { return strings.Compare(a.name, b.name) }) // so that ids are the same each time
	return out
}

// producersOf returns a producer for the name of each stream.
func (c *call) producersOf() map[string]discovery.PeerID {
	out := make(map[string]discovery.PeerID)
	note := func(p discovery.PeerInfo) {
		for _, name := range streamsOf(p) {
			out[name] = p.ID()
		}
	}
	catalog := c.net.Discovery().Catalog()
	for p := range catalog.Peers() {
		note(p)
	}
	note(catalog.Local())
	return out
}

// schemaOf returns the JSON Schema of a type, or that of any value.
func schemaOf(name, description string) any {
	if text, err := codec.JSONSchema(name, description); err == nil {
		return text
	}
	return json.RawMessage("{}")
}
