package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/tickets/jwt"
	"github.com/mosaik-go/mosaik/web"
)

// markup is user data that must appear as text.
const markup = `<img src=x onerror="document.title='owned'">`

// must panics if err is not nil.
func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// console serves the page and the API of a node, and requires scoped tokens.
type console struct {
	*browser
	net    *mosaik.Network
	url    string
	signer *jwt.Signer
	// intercept, if set, serves the requests to the API. It may pass them on to next.
	intercept atomic.Pointer[func(w http.ResponseWriter, r *http.Request, next http.Handler)]
}

// openConsole reads the scripts and styles from their directory, so a test binary sees changes without a rebuild.
func openConsole(t *testing.T) *console { return openConsoleIn(t, openBrowser(t)) }

func openConsoleIn(t *testing.T, b *browser) *console {
	c, key := &console{browser: b, net: openNode(t)}, must(jwt.GenerateKey("EdDSA"))
	mux := http.NewServeMux()
	revoked := filepath.Join(t.TempDir(), "revoked")
	check(os.WriteFile(revoked, nil, 0o600))
	mux.Handle("/", web.Handler(c.net, web.ScopedTokens(must(jwt.NewBearerValidator(jwt.Keys(must(key.Public())), jwt.RevokedFile(revoked))))))
	mux.Handle("/page/", http.FileServer(http.Dir("../../web")))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if intercept := c.intercept.Load(); intercept != nil && strings.HasPrefix(r.URL.Path, "/api/") {
			(*intercept)(w, r, mux)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		c.net.Close() // closes the event streams
		server.Close()
	})
	c.url, c.signer = server.URL, must(jwt.NewIssuer(key))
	return c
}

// signIn opens a view with a token that has the given scopes, in addition to reading everything.
func (c *console) signIn(view string, scopes ...string) *tab {
	return c.open(c.url + "/?token=" + must(web.IssueToken(c.signer, time.Hour, append(scopes, "read:*"))) + "#/" + view)
}

// shows waits until the visible text matches a JavaScript regular expression.
func (t *tab) shows(pattern string) {
	t.t.Helper()
	t.wait(pattern, fmt.Sprintf("new RegExp(%q).test(document.body.innerText)", pattern))
}

// lists waits until the rows of a panel have the given IDs. A row that is not named is written as "…".
func (t *tab) lists(panel, ids string) {
	t.t.Helper()
	t.wait(ids+" in "+panel, fmt.Sprintf(`new RegExp(%q).test([...document.querySelectorAll("[aria-label='%s'] .toggle")].map((e) => e.textContent).join(" "))`,
		"^"+strings.ReplaceAll(ids, "…", ".*")+"$", panel))
}

// write replaces the text of a field without submitting it. It waits until no action or dialog blocks the field.
func (t *tab) write(selector, text string) {
	t.t.Helper()
	t.wait(selector, fmt.Sprintf("((e) => e?.readOnly === false && !e.focus() && document.activeElement === e && !e.select())(document.querySelector(%q))", selector))
	t.must("Input.insertText", object{"text": text}, nil)
}

// enter replaces the text of an input and presses Enter.
func (t *tab) enter(selector, text string) {
	t.t.Helper()
	t.write(selector, text)
	t.press("Enter")
}

// answer waits for the dialog, and clicks one of its buttons.
func (t *tab) answer(label string) {
	t.t.Helper()
	t.wait("the dialog with "+label, clicked(enabledButton("dialog[open]", label)))
}

// expectClean checks that no user data has become markup, that the view fits a phone, and that the page has no errors.
// The browser also logs the error responses that the page handles, so errors that contain an allowed text are ignored.
func (t *tab) expectClean(allowed ...string) {
	t.t.Helper()
	t.wait("user data as text", "!document.querySelector('img') && !document.title.includes('owned')")
	t.size(390, 844, true)
	t.wait("the view within the width of a phone", "document.documentElement.scrollWidth === 390")
	t.size(1280, 800, false)
	allowed = append(allowed, "api/maps%2Fprobe", "410 (Gone)")
	for _, pageErr := range t.takeErrors() {
		if !slices.ContainsFunc(allowed, func(text string) bool { return strings.Contains(pageErr, text) }) {
			t.t.Error(pageErr)
		}
	}
}

// photograph takes screenshots for a laptop and a phone if the flag -browser.pictures is set.
func (t *tab) photograph(name string) {
	if *pictures == "" {
		return
	}
	for _, phone := range []bool{true, false} {
		file, width, scheme := name+"-laptop.png", 1400, "light"
		if phone {
			file, width, scheme = name+"-phone.png", 390, "dark"
		}
		t.size(width, 900, phone)
		t.prefer(scheme)
		check(os.WriteFile(filepath.Join(*pictures, file), t.screenshot("png"), 0o644))
	}
}
