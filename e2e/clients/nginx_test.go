package clients

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/e2e/internal/nginx"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

const token = "the-token-of-these-tests"

// nginx location blocks for the server address used in the manual.
const (
	manualAddress = "http://127.0.0.1:7070"

	// decoding decodes and normalizes paths, because proxy_pass has a path. It sets the HTTP version that is the default in
	// Debian 12, so that the test does not depend on the version of nginx.
	decoding = "location /mosaik/ { proxy_pass " + manualAddress + "/; proxy_http_version 1.0; }"

	// reporting does the same, and passes the original path.
	reporting = "location /mosaik/ { proxy_pass " + manualAddress + "/; proxy_set_header X-Original-URI $request_uri; }"
)

// manualLocation returns the location that docs/operate/proxy.md recommends, for a single server.
func manualLocation(t *testing.T) string {
	t.Helper()
	manual, err := os.ReadFile("../../docs/operate/proxy.md")
	check(t, err)
	found := regexp.MustCompile("(?s)```nginx\n.*?(location .*?)}\n```").FindSubmatch(manual)
	if found == nil {
		t.Fatal("the manual has no configuration for nginx")
	}
	return strings.ReplaceAll(string(found[1]), "http://mosaik", manualAddress)
}

// startNginx runs nginx with one location in front of the server at upstream, and returns the URL of that location.
func startNginx(t *testing.T, location, upstream string) string {
	t.Helper()
	return runNginx(t, "", strings.ReplaceAll(location, manualAddress, upstream)) + "/mosaik/"
}

// roundRobin runs nginx with its defaults and the given directives in front of the servers at urls, and returns its URL.
func roundRobin(t *testing.T, directives string, urls ...string) string {
	t.Helper()
	var servers string
	for _, u := range urls {
		servers += "server " + strings.TrimPrefix(u, "http://") + ";"
	}
	return runNginx(t, "upstream nodes {"+servers+"}", directives+" location / { proxy_pass http://nodes; }")
}

// runNginx runs nginx with directives for its http block and for its only server, and returns the server's URL.
func runNginx(t *testing.T, upstreams, server string) string {
	t.Helper()
	return "http://" + nginx.Start(t, func(address string) string {
		return fmt.Sprintf("%s server { listen %s; %s }", upstreams, address, server)
	})
}

// request sends a request, with a bearer token unless that is empty, and returns the status and the body of the response.
// Any goroutine may call it.
func request(t *testing.T, method, url, bearer, body string) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Error(err)
		return 0, ""
	}
	if bearer != "" {
		r.Header.Set("Authorization", "Bearer "+bearer)
	}
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Error(err)
		return 0, ""
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Error(err)
	}
	return response.StatusCode, strings.TrimSpace(string(text))
}

// A server without a token rejects requests that nginx forwards.
func TestNginxWithoutToken(t *testing.T) {
	tier.Need(t, tier.CI, "it runs nginx")
	t.Parallel()
	upstream := serve(t, web.Handler(testnet.Loopback(t, 1).Node(0)))
	for _, location := range []string{decoding, manualLocation(t)} {
		if status, text := request(t, "GET", startNginx(t, location, upstream)+"api/maps", "", ""); status != 403 || !strings.Contains(text, "through a proxy") {
			t.Errorf("%s: got %d %s", location, status, text)
		}
	}
}

// Behind nginx, keys and names address what the client intended, or the request fails.
func TestNginxPaths(t *testing.T) {
	tier.Need(t, tier.CI, "it runs nginx")
	t.Parallel()
	for name, c := range map[string]struct {
		location string
		names    string // what the clients report for names with slashes
	}{
		"decoding":  {decoding, "invalid_argument"},
		"reporting": {reporting, "invalid_argument"},
		"manual":    {manualLocation(t), "stored"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			gateway := testnet.Loopback(t, 1).Node(0)
			open := func(name string) *collections.Map[string, string] {
				return must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, name))
			}
			users, roles := open("users"), open("roles")
			open("shop/users")
			open("shop/../roles")
			proxy := startNginx(t, c.location, serve(t, web.Handler(gateway, web.Token(token))))

			keys := []string{"plain", "a b+c", "50%", "a?b#c&d", "é😀", "2026/12/25", "https://shop.example/a", "..", "../roles/ann"}
			for _, client := range []client{python, node} {
				script := proctest.Start(t, client.command(t, proxy+"?token="+token, "paths", keys...))
				for range 2 {
					if got := script.Next(); got != c.names {
						t.Errorf("%s, a name with a slash: got %q, want %q", client.program, got, c.names)
					}
				}
				script.Finish()
			}
			for _, key := range keys {
				if status, text := request(t, "GET", proxy+"api/maps/users/get?strong&key="+url.QueryEscape(key), token, ""); text != `"value"` {
					t.Errorf("%s: got %d %s", key, status, text)
				}
			}
			if status, text := request(t, "PUT", proxy+"api/maps/users/..%2Froles%2Fann", token, "admin"); status != 400 {
				t.Errorf("a key in the path: got %d %s, want 400", status, text)
			}
			check(t, roles.Strong(t.Context()))
			check(t, users.Strong(t.Context()))
			if roles.Len() != 0 || users.Len() != len(keys) {
				t.Errorf("got %d roles and %d users, want 0 and %d", roles.Len(), users.Len(), len(keys))
			}
		})
	}
}
