package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

// loginForm is true on the server's login page.
const loginForm = "document.querySelector('#token')"

// showsLogin waits for the login form with a reason, which may be empty.
func (t *tab) showsLogin(reason string) {
	t.t.Helper()
	t.wait("the login form with "+reason, fmt.Sprintf("%s && new RegExp(%q).test(document.body.innerText)", loginForm, reason))
}

func (t *tab) signOut() {
	t.t.Helper()
	t.wait("the control to sign out", "document.querySelector('#sign-out')")
	t.eval("document.querySelector('#sign-out').click()", nil) // The page may unload before the browser responds.
}

// Sessions begin and end behind nginx, with TLS and below a path.
func TestSessionsBehindNginx(t *testing.T) {
	tier.Need(t, tier.CI, "it runs nginx")
	browser, net, key := openBrowser(t), openNode(t), must(jwt.GenerateKey("EdDSA"))
	must(must(collections.NewMap[string, string](net, "salaries")).Put(t.Context(), "ann", "confidential"))
	revoked := filepath.Join(t.TempDir(), "revoked")
	check(os.WriteFile(revoked, []byte("former-admin\n"), 0o600))
	const static = "the-token-of-the-server"
	api := web.Handler(net, web.Token(static), web.ScopedTokens(must(jwt.NewBearerValidator(jwt.Keys(must(key.Public())), jwt.RevokedFile(revoked)))))
	var failSignOut atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/sign-out" && failSignOut.Load() {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		api.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		net.Close() // closes the event streams
		server.Close()
	})
	url := startNginx(t, server.Listener.Addr().String())
	issue := func(id string, life time.Duration, scope string) string {
		return must(web.IssueToken(must(jwt.NewIssuer(key)), life, []string{scope}, jwt.TokenID(id), jwt.Subject(markup)))
	}
	// open opens the map in a new tab.
	open := func(t *testing.T, query string) *tab {
		browser.t = t
		page := browser.open("about:blank")
		page.must("Security.setIgnoreCertificateErrors", object{"ignore": true}, nil)
		page.navigate(url + query + "#/collections/map/salaries")
		t.Cleanup(func() { page.navigate("about:blank") }) // A browser has only six connections to a server.
		return page
	}

	t.Run("sign out", func(t *testing.T) {
		other := open(t, "?token="+issue("reader", time.Hour, "read:*"))
		other.shows("confidential")
		other.must("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil) // keeps its event streams open
		page := open(t, "")
		page.shows("confidential")
		page.wait("the access", fmt.Sprintf("document.querySelector('.holder')?.textContent === %q && document.querySelector('#scopes code').textContent === 'read:*'", markup+" Read only"))
		page.expectClean()
		page.photograph("session")

		failSignOut.Store(true)
		page.signOut()
		page.shows("You are still signed in")
		failSignOut.Store(false)
		page.signOut()
		page.showsLogin("")
		other.showsLogin("")
		page.enter("#token", static)
		page.shows("Full access[^]*confidential")
		page.signOut()
		page.showsLogin("")
	})
	t.Run("revoked token in the URL", func(t *testing.T) {
		open(t, "?token="+static).shows("confidential")
		open(t, "?token="+issue("former-admin", time.Hour, "admin:*")).showsLogin("The login failed.*revoked")
		open(t, "").showsLogin("")
	})
	t.Run("revocation", func(t *testing.T) {
		page := open(t, "?token="+issue("writer", time.Hour, "write:*"))
		page.shows("confidential")
		check(os.WriteFile(revoked, []byte("former-admin\nwriter\n"), 0o600))
		page.showsLogin("revoked")
		page.photograph("session-ended")
	})
	t.Run("expiry", func(t *testing.T) {
		for life, loaded := 3*time.Second, false; !loaded; life *= 2 { // On a busy host, the token can expire before the page has loaded.
			page := open(t, "?token="+issue("visitor", life, "read:*"))
			page.wait("the map or the login form", "(window.loaded = document.body.innerText.includes('confidential')) || "+loginForm)
			page.eval("window.loaded", &loaded)
			page.showsLogin("expired")
		}
	})
}

// The header hides neither the focus nor the report of a lost connection.
func TestHeaderHidesNothing(t *testing.T) {
	server := serveFakeNetwork(t, 60)
	page := openBrowser(t).open(server.URL + "/#/nodes")
	page.size(390, 844, true)
	page.wait("the table", "document.querySelectorAll('tbody tr').length === 60")
	page.must("Network.enable", object{}, nil)
	page.must("Network.setBlockedURLs", object{"urls": []string{"*/api/*"}}, nil)
	server.CloseClientConnections()
	page.shows("No connection")
	// visible is true if no other element covers the first line of an element.
	const visible = "((e, r = e.getClientRects()[0]) => e.contains(document.elementFromPoint(r.left + 4, r.top + 4)))"
	check(page.eval("document.querySelector('tbody tr:last-child a').focus()", nil))
	page.wait("the report above the scrolled table", "scrollY > 500 && "+visible+"(document.getElementById('lost'))")
	page.photograph("no-connection")
	for range 40 {
		for _, event := range []string{"keyDown", "keyUp"} {
			const shift = 8
			page.must("Input.dispatchKeyEvent", object{"type": event, "key": "Tab", "code": "Tab", "windowsVirtualKeyCode": 9, "modifiers": shift}, nil)
		}
		page.wait("the focus", "document.activeElement.matches('tbody a') && "+visible+"(document.activeElement)")
	}
}
