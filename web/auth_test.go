package web

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// Access is controlled correctly without a token, with a token, and with Authorize.
func TestAccessControl(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		const token = "correct horse battery"
		open, closed := serve(t, gateway), serve(t, gateway, Token(token))
		app := serve(t, gateway, Authorize(func(r *http.Request) error {
			switch r.Header.Get("User") {
			case "ann":
				return nil
			case "":
				return functions.Errorf(functions.Unauthenticated, "sign in first")
			}
			return errors.New("not you")
		}))
		shop := serve(t, gateway, Origins("https://Shop.example:443/"), Token(token))
		reader := serve(t, gateway, ReadOnly())
		for _, c := range []struct {
			name    string
			client  *client
			status  int
			method  string
			path    string
			headers string // name=value pairs separated by |
		}{
			{"program", open, 200, "GET", "api/maps", ""},
			{"localhost", open, 200, "GET", "api/maps", "Host=localhost:7070"},
			{"IPv6", open, 200, "GET", "api/maps", "Host=[::1]:7070"},
			{"rebinding", open, 403, "GET", "api/maps", "Host=evil.example:7070"},
			{"rebinding of the page", open, 403, "GET", "", "Host=evil.example:7070"},
			{"proxy", open, 403, "GET", "api/maps", "X-Forwarded-For=192.0.2.1"},
			{"own page", open, 503, "PUT", "api/maps/m?key=a", "Sec-Fetch-Site=same-origin"},
			{"form of another site", open, 403, "POST", "api/maps/m/clear", "Sec-Fetch-Site=cross-site"},
			{"form in an old browser", open, 403, "POST", "api/maps/m/clear", "Origin=https://evil.example"},
			{"read by another site", open, 403, "GET", "api/maps", "Sec-Fetch-Site=cross-site|Sec-Fetch-Mode=cors"},
			{"read by another port", open, 403, "GET", "api/maps", "Sec-Fetch-Site=same-site|Sec-Fetch-Mode=cors"},
			{"read in an old browser", open, 403, "GET", "api/maps", "Origin=https://evil.example"},
			{"link from another site", open, 200, "GET", "", "Sec-Fetch-Site=cross-site|Sec-Fetch-Mode=navigate"},
			{"no token", closed, 401, "GET", "api/maps", ""},
			{"token", closed, 200, "GET", "api/maps", "Authorization=Bearer " + token},
			{"token with another host name", closed, 200, "GET", "api/maps", "Host=shop.example|Authorization=bearer " + token},
			{"wrong token", closed, 401, "GET", "api/maps", "Authorization=Bearer correct horse"},
			{"files need no token", closed, 200, "GET", "page/style.css", ""},
			{"user", app, 200, "GET", "api/maps", "User=ann|Host=shop.example"},
			{"unknown user", app, 401, "GET", "api/maps", ""},
			{"other user", app, 403, "GET", "api/maps", "User=bob"},
			{"allowed origin", shop, 200, "GET", "api/maps", "Origin=https://shop.example|Sec-Fetch-Site=cross-site|Authorization=Bearer " + token},
			{"allowed origin without token", shop, 401, "GET", "api/maps", "Origin=https://shop.example|Sec-Fetch-Site=cross-site"},
			{"other origin", shop, 403, "GET", "api/maps", "Origin=https://evil.example|Sec-Fetch-Site=cross-site|Authorization=Bearer " + token},
			{"read-only", reader, 200, "GET", "api/maps", ""},
			{"read-only write", reader, 403, "PUT", "api/maps/m?key=a", ""},
			{"read-only call", reader, 403, "POST", "api/functions/f", ""},
		} {
			var headers []string
			for pair := range strings.SplitSeq(c.headers, "|") {
				if name, value, ok := strings.Cut(pair, "="); ok {
					headers = append(headers, name, value)
				}
			}
			res, text := c.client.do(c.method, c.path, "", headers...)
			if res.StatusCode != c.status {
				t.Errorf("%s: got %d %s, want %d", c.name, res.StatusCode, text, c.status)
			}
			for _, header := range []string{"Content-Security-Policy", "X-Frame-Options", "X-Content-Type-Options"} {
				if res.Header.Get(header) == "" {
					t.Errorf("%s: the response has no %s", c.name, header)
				}
			}
		}

		r := httptest.NewRequest("GET", "http://127.0.0.1/api/maps", nil) // from another host
		w := httptest.NewRecorder()
		Handler(gateway).ServeHTTP(w, r)
		if w.Code != 403 {
			t.Errorf("another host: got %d %s", w.Code, w.Body)
		}

		res, _ := shop.do("OPTIONS", "api/maps/m?key=a", "", "Origin", "https://shop.example", "Access-Control-Request-Method", "PUT")
		if res.StatusCode != 204 || res.Header.Get("Access-Control-Allow-Origin") != "https://shop.example" || !strings.Contains(res.Header.Get("Access-Control-Allow-Methods"), "PUT") {
			t.Errorf("preflight: got %s %v", res.Status, res.Header)
		}
		if res, _ := shop.do("OPTIONS", "api/maps/m?key=a", "", "Origin", "https://evil.example", "Access-Control-Request-Method", "PUT"); res.Header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("preflight of another site: got %s %v", res.Status, res.Header)
		}
	})
}

// A browser that opens the page with the token in the URL receives a cookie.
func TestSignIn(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		const token = "correct+horse battery"
		c := serve(t, gateway, Token(token), Prefix("/ops"))
		c.want(401, `<form>`, "GET", "ops/", "")
		c.want(401, `<form>`, "GET", "ops/?token=wrong", "")
		if res, _ := c.do("GET", "ops?token=x", ""); res.StatusCode != 301 || res.Header.Get("Location") != "ops/?token=x" {
			t.Errorf("without the slash: got %s to %s", res.Status, res.Header.Get("Location"))
		}
		res, _ := c.do("GET", "ops/?token=correct%2Bhorse%20battery", "")
		cookies := res.Cookies()
		if res.StatusCode != 303 || res.Header.Get("Location") != "./" || len(cookies) != 1 || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteStrictMode {
			t.Fatalf("got %s %v", res.Status, res.Header)
		}
		cookie := cookies[0].Name + "=" + cookies[0].Value
		c.want(200, `<!doctype html>`, "GET", "ops/", "", "Cookie", cookie)
		c.want(200, `{"names":[]}`, "GET", "ops/api/maps", "", "Cookie", cookie)
		c.want(401, ``, "GET", "ops/api/maps", "", "Cookie", cookie+"0")
		c.want(404, ``, "GET", "elsewhere/api/maps", "", "Cookie", cookie)
		if strings.Contains(cookie, token) {
			t.Error("the cookie contains the token")
		}
		c.want(200, `"access":{"scopes":["admin:*"],"signed_in":true}`, "GET", "ops/api/about", "", "Cookie", cookie)
		c.want(403, "cross-origin", "POST", "ops/sign-out", "", "Cookie", cookie, "Sec-Fetch-Site", "cross-site")
		// A page on another port of the host is on the same site, so its images have the cookie.
		if res, _ := c.do("GET", "ops/?token=wrong", "", "Cookie", cookie, "Sec-Fetch-Site", "same-site", "Sec-Fetch-Mode", "no-cors"); res.StatusCode != 403 || len(res.Cookies()) > 0 {
			t.Errorf("a login by another origin: got %s %v, want 403 and no cookies", res.Status, res.Cookies())
		}
		for _, end := range []struct {
			method, path string
			status       int
		}{{"POST", "ops/sign-out", 204}, {"GET", "ops/?token=wrong", 401}} {
			res, _ := c.do(end.method, end.path, "", "Cookie", cookie+"; mosaik-web-00000000=of-another-server")
			if set := res.Cookies(); res.StatusCode != end.status || len(set) != 1 || set[0].Name != cookies[0].Name || set[0].MaxAge >= 0 {
				t.Errorf("%s: got %s %v, want only the deletion of the login cookie", end.path, res.Status, set)
			}
		}
		serve(t, gateway, Token("abcdefgh+ijklmnop/qr==")).want(303, "", "GET", "?token=abcdefgh+ijklmnop/qr==", "")
	})
}

// The handler works behind http.StripPrefix with and without a trailing slash.
func TestStripPrefix(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		for _, prefix := range []string{"/ops", "/ops/"} {
			c := serveHandler(t, gateway, http.StripPrefix(prefix, Handler(gateway)))
			c.want(200, `<!doctype html>`, "GET", "ops/", "")
			c.want(200, `{"names":[]}`, "GET", "ops/api/maps", "")
		}
	})
}

// A handler with an invalid option rejects all requests.
func TestInvalidOptions(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		for want, o := range map[string]Option{
			"the token has 0 characters":      Token(" "),
			"the token has 5 characters":      Token("short"),
			"does not start with a slash":     Prefix("ops"),
			"web: Origins: ":                  Origins("shop.example"),
			"with xn--":                       Origins("https://bücher.example"),
			`unknown kind "maps"`:             Collection("maps", "m"),
			"KeepFor does not apply to a map": Collection("map", "m", collections.KeepFor(time.Hour)),
			"the name is empty":               Collection("map", ""),
			"the function is nil":             Authorize(nil),
			"option 0 is nil":                 nil,
			"web: Origins: invalid origin ":   Origins("*"),
		} {
			serve(t, gateway, o).want(500, want, "GET", "", "")
		}
	})
}
