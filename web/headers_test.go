package web

import (
	"net/http/httptest"
	"slices"
	"testing"
)

// A write is rejected if it would lose a condition or its deduplication to a repeated header or an empty If-Match.
func TestMalformedWriteHeaders(t *testing.T) {
	withCluster(t, []*kind{mapKind, queueKind}, func(c *cluster) {
		c.want(0, 200, "", "PUT maps/c?key=k", "1")
		etag := c.etag("maps/c?key=k")
		for _, x := range []struct {
			status int
			name   string
			lines  []string
		}{
			{412, "If-Match", []string{""}}, {412, "If-Match", []string{"W/"}}, {400, "If-Match", []string{","}},
			{400, "If-Match", []string{"", `"other"`}}, {400, "If-Match", []string{etag, `"other"`}},
			{400, "If-None-Match", []string{"", "*"}},
			{400, idempotencyKeyHeader, []string{"a", "b"}},
			{400, serverHeader, []string{anyServer, "other"}},
		} {
			for _, method := range []string{"PUT", "DELETE"} {
				w, r := httptest.NewRecorder(), localRequest(method, "/api/maps/c?key=k", "2")
				r.Header[x.name] = x.lines
				c.handlers[0].ServeHTTP(w, r)
				if w.Code != x.status {
					c.t.Errorf("%s with %s %q: got %d %s, want %d", method, x.name, x.lines, w.Code, w.Body, x.status)
				}
			}
		}
		c.want(0, 400, "does not support preconditions", "POST maps/c/clear", "", "If-Match", "")
		c.want(0, 400, "repeated", "POST maps/c/txn", `{"if":[{"key":"k","absent":true}],"delete":["k"],"If":[]}`)
		c.want(0, 200, "1", "GET maps/c?key=k", "")

		c.want(0, 200, `"ok":true`, "PUT queues/c?key=k&unique_for=0s", "1")
		c.want(0, 200, `"ok":false`, "PUT queues/c?key=k&unique_for=0s", "2")
	})
}

func TestConditionalReads(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.want(0, 200, "", "PUT maps/c?key=k", "1")
		etag := c.etag("maps/c?key=k")
		for _, tags := range []string{etag, `"other", ` + etag, "*"} {
			c.want(0, 200, "1", "GET maps/c?key=k", "", "If-Match", tags)
			h := c.want(0, 304, "", "GET maps/c?key=k", "", "If-None-Match", tags).header
			if h.Get("ETag") != etag || h.Get("Cache-Control") != revalidate[0] {
				c.t.Errorf("the 304 has the headers %v", h)
			}
		}
		for _, tags := range []string{`"other"`, ""} {
			for _, request := range []string{"GET maps/c?key=k", "GET maps/c"} {
				c.want(0, 412, "failed_precondition", request, "", "If-Match", tags)
				c.want(0, 200, "1", request, "", "If-None-Match", tags)
			}
		}
		c.want(0, 404, "", "GET maps/c?key=missing", "", "If-None-Match", "*")
	})
}

func TestHeadersOfErrors(t *testing.T) {
	withCluster(t, nil, func(c *cluster) {
		reader := c.withScopes()("read:x")
		for _, x := range []struct {
			method, path string
			token        []string
			status       int
			name         string
			want         []string
		}{
			{"PATCH", "/api/maps/x?key=k", reader, 405, "Allow", []string{"GET, HEAD, PUT, DELETE"}},
			{"POST", "/", reader, 405, "Allow", []string{"GET, HEAD"}},
			{"GET", "/", nil, 401, "WWW-Authenticate", []string{"Bearer"}},
			{"GET", "/api/about", nil, 401, "WWW-Authenticate", []string{"Bearer"}},
			{"GET", "/api/about", bearer("wrong"), 401, "WWW-Authenticate", []string{"Bearer", `Bearer error="invalid_token"`}},
			{"GET", "/api/maps/y", reader, 403, "WWW-Authenticate", []string{`Bearer error="insufficient_scope"`}},
		} {
			w := httptest.NewRecorder()
			c.handlers[outsider].ServeHTTP(w, localRequest(x.method, x.path, "", x.token...))
			if got := w.Header().Values(x.name); w.Code != x.status || !slices.Equal(got, x.want) {
				c.t.Errorf("%s %s: got %d and %s %q, want %d and %q", x.method, x.path, w.Code, x.name, got, x.status, x.want)
			}
		}
	})
}
