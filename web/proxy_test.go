package web

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// localRequest returns a request from this host. headers are pairs of names and values.
func localRequest(method, target, body string, headers ...string) *http.Request {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	r.Host, r.RemoteAddr = "127.0.0.1:7070", "127.0.0.1:50000"
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return r
}

// wantResponse checks the status of the response to r, and a part of its body.
func wantResponse(t *testing.T, h http.Handler, r *http.Request, status int, part string) {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	if w.Code != status || !strings.Contains(w.Body.String(), part) {
		t.Errorf("%s %s %s %v: got %d %s, want %d and %s", r.Method, r.RequestURI, r.Proto, r.Header, w.Code, w.Body, status, part)
	}
}

// Without a token, requests that show signs of a proxy are rejected. Direct HTTP/1.0 clients are accepted.
func TestProxyDetection(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		const token = "correct horse battery"
		open, closed := Handler(gateway), Handler(gateway, Token(token))
		for _, c := range []struct {
			minor, status int
			header, value string
		}{
			{0, 403, "Connection", "close"},
			{0, 200, "Connection", "keep-alive"},
			{0, 200, "Accept", "*/*"},
			{1, 200, "Connection", "close"},
			{1, 403, "Via", "1.1 proxy"},
			{1, 403, "X-Forwarded-Proto", "https"},
			{1, 403, "X-Forwarded-Host", "shop.example"},
			{1, 403, "X-Original-URI", "/api/maps"},
		} {
			r := localRequest("GET", "/api/maps", "", c.header, c.value)
			r.ProtoMinor = c.minor
			wantResponse(t, open, r, c.status, map[int]string{200: "names", 403: c.header}[c.status])
			r.Header.Set("Authorization", "Bearer "+token)
			wantResponse(t, closed, r, 200, "names")
		}
	})
}

// logBuffer collects the log of a node.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *logBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *logBuffer) count(part string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), part)
}

// A request addresses the collection that the client meant, or fails if the proxy reports that it has changed the path.
func TestKeysBehindProxy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testKeysBehindProxy)
}

func testKeysBehindProxy(t *testing.T) {
	gateway := testnet.Simulated(t, 1).Node(0)
	roles := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "roles"))
	must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "é|/c"))
	h := Handler(gateway, Authorize(func(*http.Request) error { return nil }))
	for _, c := range []struct {
		original, received string
		status             int
	}{
		{"/ops/api/maps/users%2F..%2Froles?key=ann", "/api/maps/roles?key=ann", 400},
		{"/ops/api/maps/users%2f%2e%2e%2froles?key=ann&ttl=1h", "/api/maps/roles?key=ann&ttl=1h", 400},
		{"/ops/api/maps/users/../roles?key=ann", "/api/maps/roles?key=ann", 400},
		{"/ops/api/maps/users/..%2Froles%2Fann", "/api/maps/roles/ann", 400},
		{"/ops/api/maps/%C3%A9%7C%2Fc?key=a", "/api/maps/%C3%A9%7C%2Fc?key=a", 200},
		{"/ops/api/maps/roles?key=..%2Fb", "/api/maps/roles?key=..%2Fb", 200},
		{"/roles?key=bob", "/api/maps/roles?key=bob", 200},
	} {
		wantResponse(t, h, localRequest("PUT", c.received, "admin", "X-Original-URI", c.original), c.status, "")
	}
	if role, ok := roles.Get("ann"); ok {
		t.Errorf("a rejected request has stored %q", role)
	}
	wantResponse(t, h, localRequest("GET", "/api/maps/roles/get?key=..%2Fb&strong", "", "Via", "1.1 proxy"), 200, "admin")
	for _, request := range []string{"GET roles/get", "GET roles/bob", "PUT roles/bob", "DELETE roles/bob", "POST roles/bob/add"} {
		method, path, _ := strings.Cut(request, " ")
		wantResponse(t, h, localRequest(method, "/api/maps/"+path, ""), 400, "pass the key in the query")
	}

	// An encoded slash stays part of the name when the client leaves another character unescaped.
	wantResponse(t, h, localRequest("PUT", "/api/maps/é|%2Fc?key=a", "reader"), 200, "")
	wantResponse(t, h, localRequest("GET", "/api/maps/%C3%A9%7C%2Fc?key=a&strong", ""), 200, "reader")
}

// Pages of allowed origins may send W3C trace context and baggage.
func TestTraceHeadersInPreflight(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		w := httptest.NewRecorder()
		Handler(vtime.Net(t, 1).Node(0), Origins("https://shop.example")).ServeHTTP(w,
			localRequest("OPTIONS", "/api/maps/m", "", "Origin", "https://shop.example", "Access-Control-Request-Method", "PUT"))
		for _, name := range []string{"traceparent", "tracestate", "baggage"} {
			if allowed := w.Header().Get("Access-Control-Allow-Headers"); !strings.Contains(allowed, name) {
				t.Errorf("%s is not in %q", name, allowed)
			}
		}
	})
}
