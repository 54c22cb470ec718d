package web

import (
	"context"
	"encoding/json"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

// The OpenAPI document contains all routes and the network's current types. If OPENAPI_OUT is set, the test writes the
// document to that file for external validators.
func TestOpenAPI(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		for _, name := range []string{"ask", "get-user", "get_user"} {
			must[*functions.Handler](t)(functions.Serve(program, name, func(context.Context, question) (int, error) { return 0, nil }))
		}
		must[*functions.Handler](t)(functions.ServeStream(program, "count it", func(context.Context, int, func(int) error) error { return nil }))
		must[*streams.Producer[price]](t)(streams.Produce[price](program, streams.Named("prices")))
		// on the handler's node
		stock := must[*collections.Map[string, price]](t)(collections.NewMap[string, price](gateway, "stock"))
		if _, err := stock.Put(t.Context(), "a", price{}); err != nil {
			t.Fatal(err)
		}
		sold := must[*collections.Map[string, price]](t)(collections.NewMap[string, price](program, "sold")) // on the other node only
		if _, err := sold.Put(t.Context(), "a", price{}); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `"ok":true`, "PUT", "api/maps/stock?key=a", `{"Amount":1}`)
		if text := c.want(200, "", "GET", "api/openapi.json", ""); strings.Contains(text, "/api/maps/sold") {
			t.Error("the node has opened a collection of another node without a request for it")
		}
		text := c.want(200, "", "GET", "api/openapi.json?all", "")
		if out := os.Getenv("OPENAPI_OUT"); out != "" {
			if err := os.WriteFile(out, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		var doc struct {
			Paths map[string]map[string]struct {
				OperationID string
				Parameters  []struct{ Name, In string }
				RequestBody struct {
					Content map[string]struct{ Schema json.RawMessage }
				}
			}
			Components struct{ Schemas map[string]json.RawMessage }
		}
		if err := json.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatal(err)
		}
		ids := make(map[string]string)
		for path, operations := range doc.Paths {
			for method, o := range operations {
				if at := method + " " + path; ids[o.OperationID] != "" {
					t.Errorf("%s and %s have the id %s", at, ids[o.OperationID], o.OperationID)
				} else {
					ids[o.OperationID] = at
				}
			}
		}
		for _, r := range routes() {
			o, ok := doc.Paths["/"+r.urlPath()][strings.ToLower(r.method)]
			params := strings.Count(r.path, "{") + len(r.params)
			if r.conditional {
				params += 2
			}
			params += 3 // traceparent, tracestate and baggage
			if !isSafeMethod(r.method) {
				params += 3 // Idempotency-Key, Mosaik-Idempotency and Mosaik-Server
			}
			if !ok || len(o.Parameters) != params {
				t.Errorf("%s %s: got %+v", r.method, r.path, o)
			}
			if r.summary == "" || r.response == nil {
				t.Errorf("%s %s has no summary or no response type", r.method, r.path)
			}
		}
		for path, field := range map[string]string{
			"post /api/functions/ask": `"Text"`, "post /api/functions/count%20it": `"integer"`, "post /api/streams/prices": `"Currency"`, "put /api/maps/stock": `"Currency"`,
			"put /api/maps/sold": `"Currency"`,
		} {
			method, at, _ := strings.Cut(path, " ")
			if got := doc.Paths[at][method].RequestBody.Content["application/json"].Schema; !strings.Contains(string(got), field) {
				t.Errorf("%s: got request schema %s, want it to contain %s", path, got, field)
			}
		}
		for ref := range strings.SplitSeq(text, `"$ref":"#/components/schemas/`) {
			if name, _, ok := strings.Cut(ref, `"`); ok && !strings.HasPrefix(ref, "{") && doc.Components.Schemas[name] == nil {
				t.Errorf("schema %s is missing", name)
			}
		}
	})
}

// The document has keys only in the query, and describes the headers for conditional writes and retries.
func TestOpenAPIKeysAndHeaders(t *testing.T) {
	t.Parallel()
	s := newServer(nil)
	text, err := json.Marshal(s.openAPIDocument([]typedResource{{path: "api/maps/{name}/{key}", name: "stock"}}))
	if err != nil {
		t.Fatal(err)
	}
	type parameter struct {
		Name, In string
		Required bool
	}
	var doc struct {
		Paths map[string]map[string]struct {
			Parameters []parameter
			Responses  map[string]struct{ Headers map[string]any }
		}
	}
	if err := json.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	for path, operations := range doc.Paths {
		for method, o := range operations {
			if strings.Contains(path, keySegment) {
				t.Errorf("%s %s has the key in the path", method, path)
			}
			for status, r := range o.Responses {
				if r.Headers["Mosaik-Server"] == nil {
					t.Errorf("%s %s: the response %s lacks Mosaik-Server", method, path, status)
				}
			}
			if !slices.Contains(o.Parameters, parameter{"key", "query", true}) {
				continue
			}
			r, parts, err := s.findRoute(strings.ToUpper(method), path[1:], url.Values{"key": {"../k"}})
			if err != nil || parts["key"] != "../k" || !strings.Contains(r.path, "{key}") {
				t.Errorf("%s %s: the server does not accept the key: %v, %v", method, path, parts, err)
			}
		}
	}
	for _, path := range []string{"/api/maps/{name}/get", "/api/maps/stock/get", "/api/cells/{name}", "/api/lists/{name}/{position}"} {
		if doc.Paths[path]["get"].Responses["200"].Headers["ETag"] == nil {
			t.Errorf("get %s lacks ETag", path)
		}
	}
}

// The document marks the query parameters as required whose absence the server reports, and allows null where the server sends it.
func TestOpenAPIRequiredAndNull(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, "x"))
		must[*collections.Log[int]](t)(collections.NewLog[int](program, "x"))
		c := serve(t, gateway)
		c.want(200, `"sequence":null`, "GET", "api/logs/x/sequence?source=s", "")
		text := c.want(200, `"sequence":{"anyOf":[{"minimum":0,"type":"integer"},{"type":"null"}]}`, "GET", "api/openapi.json", "")
		var doc struct {
			Paths map[string]map[string]struct {
				Parameters []struct {
					Name, In string
					Required bool
				}
			}
		}
		if err := json.Unmarshal([]byte(text), &doc); err != nil {
			t.Fatal(err)
		}
		fill := strings.NewReplacer("{name}", "x", "{cursor}", "c", "{group}", "g", "{id}", "1.a")
		for _, r := range routes() {
			if r.kind != logKind && r.kind != mapKind || r.stream != nil || strings.Contains(r.path, keySegment) {
				continue
			}
			var failure problem
			_, body := c.do(r.method, fill.Replace(r.path), "")
			_ = json.Unmarshal([]byte(body), &failure) // other responses name no field
			var required []string
			isMissing := false
			for _, p := range doc.Paths["/"+r.path][strings.ToLower(r.method)].Parameters {
				isMissing = isMissing || p.In == "query" && p.Name == failure.Field
				if p.In == "query" && p.Required {
					required = append(required, p.Name)
				}
			}
			if isMissing && !slices.Contains(required, failure.Field) || failure.Code == "" && required != nil {
				t.Errorf("%s %s requires %v, and responds with %s", r.method, r.path, required, body)
			}
		}
	})
}
