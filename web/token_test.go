package web

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// issuer issues scoped tokens, and has the option that accepts them.
type issuer struct {
	t       *testing.T
	signer  *jwt.Signer
	option  Option
	revoked string // path of the revocation file
}

func newIssuer(t *testing.T) *issuer {
	key := noError[jwt.Key](t)(jwt.GenerateKey("EdDSA"))
	i := &issuer{t: t, signer: noError[*jwt.Signer](t)(jwt.NewIssuer(key)), revoked: filepath.Join(t.TempDir(), "revoked")}
	i.revoke("")
	i.option = ScopedTokens(noError[*jwt.BearerValidator](t)(jwt.NewBearerValidator(jwt.Keys(noError[jwt.Key](t)(key.Public())), jwt.RevokedFile(i.revoked))))
	return i
}

func (i *issuer) issue(life time.Duration, scopes string, opts ...jwt.Option) string {
	return noError[string](i.t)(IssueToken(i.signer, life, strings.Fields(scopes), opts...))
}

func (i *issuer) revoke(id string) {
	if err := os.WriteFile(i.revoked, []byte(id+"\n"), 0o600); err != nil {
		i.t.Fatal(err)
	}
}

// noError returns a function that fails the test on an error, and otherwise returns the value.
func noError[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func bearer(token string) []string { return []string{"Authorization", "Bearer " + token} }

func TestScopes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		for _, name := range []string{"shop-stock", "prices", "hidden-map"} {
			m := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, name))
			noError[collections.Outcome[int]](t)(m.Put(t.Context(), "k", 1))
		}
		for _, name := range []string{"shop-double", "hidden-function"} {
			must[*functions.Handler](t)(functions.Serve(program, name, func(_ context.Context, n int) (int, error) { return 2 * n, nil }))
		}
		must[*streams.Producer[int]](t)(streams.Produce[int](program, streams.Named("hidden-stream")))
		const static = "a static token with full access"
		i := newIssuer(t)
		c := serve(t, gateway, i.option, Token(static))
		full, shop, reader := bearer(static), bearer(i.issue(time.Hour, "write:shop-* read:map/prices")), bearer(i.issue(time.Hour, "read:*"))
		for _, path := range []string{"api/maps", "api/functions", "api/streams"} {
			for _, text := c.do("GET", path, "", full...); !strings.Contains(text, "hidden") && t.Context().Err() == nil; _, text = c.do("GET", path, "", full...) {
				time.Sleep(10 * time.Millisecond)
			}
		}
		c.want(200, "1", "GET", "api/maps/hidden-map?key=k", "", full...)
		for _, r := range []struct {
			status       int
			method, path string
		}{
			{200, "PUT", "api/maps/shop-stock?key=k"}, {200, "GET", "api/maps/prices?key=k"}, {200, "POST", "api/functions/shop-double"},
			{403, "PUT", "api/maps/prices?key=k"}, {403, "GET", "api/sets/prices"}, {403, "GET", "api/status"}, {403, "GET", "api/follow?of=status"},
			{200, "GET", "api/maps"}, {200, "GET", "api/functions"}, {200, "GET", "api/streams"}, {200, "GET", "api/openapi.json?all"}, {200, "GET", "api/about"},
			{404, "GET", "api/maps/shop-typo"}, {404, "POST", "api/functions/shop-typo"}, {404, "GET", "api/follow?of=maps/shop-typo"},
		} {
			if text := c.want(r.status, "", r.method, r.path, "2", shop...); strings.Contains(text, "hidden-") {
				t.Errorf("%s %s reveals a name outside the scope: %.300s", r.method, r.path, text)
			}
		}
		for _, path := range []string{"maps/shop-stock&of=maps/hidden-map/k", "streams/hidden-stream"} {
			c.want(403, "the token lacks the scope", "GET", "api/follow?of="+path, "", shop...)
		}
		c.want(200, `"read_only":true`, "GET", "api/about", "", reader...)
		c.want(200, `"nodes"`, "GET", "api/status", "", reader...)

		// Every route that addresses a resource rejects a token for other resources, and no route lets a reader write.
		for _, r := range routes() {
			path := strings.NewReplacer("{name}", "other", "{", "", "}", "").Replace(r.path)
			if r.urlPath() != r.path {
				path = strings.Replace(r.urlPath(), "{name}", "other", 1) + "?key=k"
			}
			if strings.Contains(r.path, "{name}") {
				c.want(403, "", r.method, path, "", shop...)
			}
			if r.writes() {
				c.want(403, "", r.method, path, "", reader...)
			}
		}
		admin := serve(t, gateway, i.option, RuntimeCollections())
		for _, method := range []string{"PUT", "PATCH", "DELETE"} {
			admin.want(403, "admin:map/shop-stock", method, "api/collections/map/shop-stock", "", shop...)
		}
		admin.want(403, "read:map/other", "GET", "api/collections/map/other", "", shop...)
		admin.want(403, "admin:*", "POST", "api/tokens/revoke", `{"id":"x"}`, bearer(i.issue(time.Hour, "admin:shop-* write:*"))...)
		admin.want(403, "admin:*", "GET", "api/backup", "", bearer(i.issue(time.Hour, "admin:shop-* write:*"))...)
		admin.want(404, "does not exist", "DELETE", "api/maps/mosaik.meta?key=revoked/x", "", bearer(i.issue(time.Hour, "admin:*"))...)
	})
}

func TestInvalidTokens(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, gateway := twoNodes(t)
		i := newIssuer(t)
		c := serve(t, gateway, i.option)
		ticket, err := i.signer.Issue(gateway.ID(), time.Hour, jwt.Claim(scope.Claim, []string{"admin:*"}))
		if err != nil {
			t.Fatal(err)
		}
		for want, token := range map[string]string{
			"has expired":            i.issue(-time.Second, "admin:*"),
			"never expires":          i.issue(0, "admin:*"),
			"no key for":             newIssuer(t).issue(time.Hour, "admin:*"),
			"is a ticket":            string(ticket.Data),
			"is not a list of scope": noError[string](t)(i.signer.IssueBearer(time.Hour)),
			"want 3":                 "nonsense",
		} {
			c.want(401, want, "GET", "api/about", "", bearer(token)...)
		}
		valid := i.issue(time.Hour, "read:*")
		c.want(401, "token required", "GET", "api/about?token="+valid, "")
		res, _ := c.do("GET", "?token="+valid, "")
		c.want(200, `"network"`, "GET", "api/about", "", "Cookie", res.Cookies()[0].Name+"="+res.Cookies()[0].Value)
	})
}

// An event stream authenticates with a query parameter, also from another origin, and ends with its token.
func TestEventStreamEndsWithToken(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, gateway := twoNodes(t)
		i := newIssuer(t)
		c := serve(t, gateway, i.option, Origins("https://shop.example"))
		follow := func(token string) *http.Response {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			t.Cleanup(cancel)
			req := noError[*http.Request](t)(http.NewRequestWithContext(ctx, "GET", c.base+"api/follow?of=status&token="+url.QueryEscape(token), nil))
			req.Header.Set("Origin", "https://shop.example")
			res := noError[*http.Response](t)(c.http.Do(req))
			t.Cleanup(func() { res.Body.Close() })
			if res.StatusCode != http.StatusOK || res.Header.Get("Access-Control-Allow-Origin") == "" {
				t.Fatalf("got %s and %v", res.Status, res.Header)
			}
			return res
		}
		tokens := []string{i.issue(3*time.Second, "read:*"), i.issue(time.Hour, "read:*", jwt.TokenID("stolen"))}
		responses := []*http.Response{follow(tokens[0]), follow(tokens[1])}
		i.revoke("stolen")
		for n, res := range responses {
			if _, err := io.Copy(io.Discard, res.Body); err != nil {
				t.Errorf("stream %d did not end: %v", n, err)
			}
			c.want(401, "invalid token", "GET", "api/about", "", bearer(tokens[n])...)
		}
	})
}

func TestRateLimitPerToken(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		_, gateway := twoNodes(t)
		const static = "a static token with full access"
		i := newIssuer(t)
		c := serve(t, gateway, i.option, Token(static), RateLimit(1))
		for range 5 {
			c.want(401, "", "GET", "api/about", "", bearer("a wrong token from the same address")...)
		}
		for _, token := range []string{i.issue(time.Hour, "read:a"), i.issue(time.Hour, "read:a"), static} {
			accepted := 0
			for res, _ := c.do("GET", "api/about", "", bearer(token)...); res.StatusCode == 200 && accepted < 1000; res, _ = c.do("GET", "api/about", "", bearer(token)...) {
				accepted++
			}
			if accepted < 2 || accepted == 1000 {
				t.Errorf("%d requests were accepted, want the burst of 2", accepted)
			}
		}
		unlimited := i.issue(time.Hour, "read:a", jwt.Claim(scope.RateClaim, 0))
		for range 20 {
			c.want(200, "", "GET", "api/about", "", bearer(unlimited)...)
		}
	})
}

// The handler records an event that happens before the first request.
func TestEventsPrecedeFirstRequest(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		s := Handler(gateway).(*server)
		if s.statusWatcher.live == nil {
			t.Fatal("the handler does not watch the network")
		}
		await := func(text string) {
			for state, changed := s.statusWatcher.live.State(false); !strings.Contains(string(state), text); state, changed = s.statusWatcher.live.State(false) {
				<-changed
			}
		}
		await(program.ID().String())
		program.Close()
		await(`"kind":"left"`)
		serveHandler(t, gateway, s).want(200, `"kind":"left"`, "GET", "api/status", "")
	})
}

// brokenList is a revocation list that panics once it is broken.
type brokenList struct{ broken atomic.Bool }

func (l *brokenList) Has(string) bool { return l.Version() != 0 }

func (l *brokenList) Version() int {
	if l.broken.Load() {
		panic("broken list")
	}
	return 0
}

func TestTokenValidatorPanics(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		key, list, net := noError[jwt.Key](t)(jwt.GenerateKey("EdDSA")), new(brokenList), vtime.Net(t, 1)
		i := &issuer{t: t, signer: noError[*jwt.Signer](t)(jwt.NewIssuer(key))}
		c := serve(t, net.Node(0), ScopedTokens(noError[*jwt.BearerValidator](t)(jwt.NewBearerValidator(jwt.Keys(key), jwt.Revoked(list)))))
		token := bearer(i.issue(time.Hour, "read:*"))
		c.want(200, "", "GET", "api/about", "", token...)
		list.broken.Store(true)
		net.WaitFor("the token is rejected", func() bool {
			_, text := c.do("GET", "api/about", "", token...)
			return strings.Contains(text, "the validator panicked")
		})
		list.broken.Store(false)
		c.want(200, "", "GET", "api/about", "", token...)
	})
}
