package web

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	if at := os.Getenv(subscribeEnv); at != "" {
		runSubscribers(at)
		return
	}
	parallel.Tests(32)
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

// client sends requests to one handler.
type client struct {
	t    *testing.T
	base string // URL with a trailing slash
	http *http.Client
}

// serve serves the handler of a node until the test finishes.
func serve(t *testing.T, net *mosaik.Network, opts ...Option) *client {
	t.Helper()
	return serveHandler(t, net, Handler(net, opts...))
}

func serveHandler(t *testing.T, net *mosaik.Network, h http.Handler) *client {
	t.Helper()
	server, c := startServer(t, h, (*httptest.Server).Start)
	t.Cleanup(func() {
		server.Close()
		net.Close() // Close first, or the program would wait for this node when it leaves its collections.
	})
	return c
}

// do sends a request. Headers are pairs of names and values.
func (c *client) do(method, path, body string, headers ...string) (*http.Response, string) {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, strings.NewReader(body))
	if err != nil {
		c.t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
		if headers[i] == "Host" {
			req.Host = headers[i+1]
		}
	}
	res, err := c.http.Do(req)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		c.t.Fatalf("%s %s: %v", method, path, err)
	}
	return res, strings.TrimSpace(string(text))
}

// want checks the status of a response and a substring of its body, and returns the body.
func (c *client) want(status int, part, method, path, body string, headers ...string) string {
	c.t.Helper()
	res, text := c.do(method, path, body, headers...)
	if res.StatusCode != status || !strings.Contains(text, part) {
		c.t.Errorf("%s %s %q: got %d %s, want %d and %s", method, path, body, res.StatusCode, text, status, part)
	}
	if status >= 400 && strings.HasPrefix(path, "api") {
		var p problem
		if err := json.Unmarshal([]byte(text), &p); err != nil || p.Code == "" || p.Message == "" || p.Effect == "" {
			c.t.Errorf("%s %s: the error lacks a required field: %s", method, path, text)
		}
	}
	return text
}

// twoNodes returns two connected nodes: program opens the collections, and gateway serves the handler.
func twoNodes(t *testing.T) (program, gateway *mosaik.Network) {
	t.Helper()
	net := vtime.Net(t, 2)
	net.DiscoverAll(t.Context())
	return net.Node(0), net.Node(1)
}

type price struct {
	Amount   int
	Currency string
}

func TestMaps(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		stock := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, "stock"))
		prices := must[*collections.Map[int, price]](t)(collections.NewMap[int, price](program, "prices"))
		if _, err := stock.Put(t.Context(), "apples", 3); err != nil {
			t.Fatal(err)
		}
		if _, err := prices.Put(t.Context(), 10, price{5, "EUR"}); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `3`, "GET", "api/maps/stock?key=apples&strong", "")
		c.want(404, `"code":"not_found"`, "GET", "api/maps/stock?key=pears", "")
		c.want(404, `available: \"prices\", \"stock\"`, "GET", "api/maps/stok?key=pears", "")
		c.want(200, `{"value":null,"ok":false,"version":`, "PUT", "api/maps/stock?key=pears", "4")
		c.want(200, `{"value":6,"ok":true,`, "POST", "api/maps/stock/add?key=pears", "2")
		c.want(200, `{"value":7,"ok":true,`, "POST", "api/maps/stock/add?key=pears", "")
		c.want(200, `{"entries":[{"key":"apples","value":3},{"key":"pears","value":7}],"version":`, "GET", "api/maps/stock", "")
		c.want(200, `"next":"apples"`, "GET", "api/maps/stock?limit=1", "")
		c.want(200, `{"entries":[{"key":"pears","value":7}],`, "GET", "api/maps/stock?after=apples", "")
		c.want(200, `{"entries":[{"key":"pears","value":7}],`, "GET", "api/maps/stock?prefix=p", "")
		c.want(200, `{"value":7,"ok":true,`, "DELETE", "api/maps/stock?key=pears", "")

		c.want(200, `{"Amount":5,"Currency":"EUR"}`, "GET", "api/maps/prices?key=10&strong", "")
		c.want(200, `"ok":false`, "PUT", "api/maps/prices?key=9", `{"Amount":1,"Currency":"USD"}`, "Content-Type", "application/json")
		c.want(200, `{"entries":[{"key":10,`, "GET", "api/maps/prices?after=9", "")
		c.want(400, `"message":"field Currency must be string, not 7","effect":"none","field":"Currency"`, "PUT", "api/maps/prices?key=9", `{"Amount":1,"Currency":7}`, "Content-Type", "application/json")
		c.want(400, `unknown field \"Currencey\"`, "PUT", "api/maps/prices?key=9", `{"Amount":1,"Currencey":"EUR"}`)
	})
}

// Writes honor If-Match and If-None-Match, and reads honor If-None-Match.
//
// The test uses sockets in every tier, to cover reads and writes from an HTTP client to a remote member.
func TestConditionalWrites(t *testing.T) {
	t.Parallel()
	net := testnet.Loopback(t, 2)
	quick := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](net.Node(0), "m", quick))
	if _, err := m.Put(t.Context(), "a", "1"); err != nil {
		t.Fatal(err)
	}
	net.DiscoverAll(t.Context())
	c := serve(t, net.Node(1))
	c.want(412, "a value already exists", "PUT", "api/maps/m?key=a", "x", "If-None-Match", "*")
	c.want(200, `"ok":true`, "PUT", "api/maps/m?key=b", "x", "If-None-Match", "*")
	res, _ := c.do("GET", "api/maps/m?key=a", "")
	tag := res.Header.Get("ETag")
	c.want(304, "", "GET", "api/maps/m?key=a", "", "If-None-Match", tag)
	c.want(304, "", "GET", "api/maps/m?key=a", "", "If-None-Match", `"other", W/`+tag)
	c.want(200, `"ok":true`, "PUT", "api/maps/m?key=a", "1", "If-Match", "W/"+tag)
	if _, err := m.Put(t.Context(), "a", "2"); err != nil { // The handler's replica may lag behind this write.
		t.Fatal(err)
	}
	c.want(412, "failed_precondition", "PUT", "api/maps/m?key=a", "3", "If-Match", tag)
	c.want(412, "failed_precondition", "DELETE", "api/maps/m?key=a", "", "If-Match", tag)
	res, _ = c.do("GET", "api/maps/m?key=a&strong", "")
	c.want(200, `"value":"3","ok":true`, "PUT", "api/maps/m?key=a", "3", "If-Match", res.Header.Get("ETag"))
	c.want(200, `"ok":true`, "DELETE", "api/maps/m?key=a", "", "If-Match", "*")
	c.want(412, "failed_precondition", "PUT", "api/maps/m?key=a", "3", "If-Match", "*")
	c.want(400, `"field":"If-None-Match"`, "PUT", "api/maps/m?key=a", "3", "If-None-Match", tag)
}

func TestStatus(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		c := serve(t, gateway)
		text := c.want(200, program.ID().String(), "GET", "api/status", "")
		if !strings.Contains(text, gateway.ID().String()) {
			t.Errorf("the node of the handler is not in %s", text)
		}
		c.want(200, "<!doctype html>", "GET", "", "")
		c.want(200, "color-scheme", "GET", "page/style.css", "")
	})
}
