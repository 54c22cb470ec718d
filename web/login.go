package web

import (
	"errors"
	"fmt"
	"html"
	"net/http"
	"slices"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/scope"
)

// loginPage asks a browser for the token. Its argument is HTML.
const loginPage = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>mosaik</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="page/style.css">
<script src="page/theme.js"></script>
<script type="module" src="page/login.js"></script>
<main class="login">
<h1>mosaik</h1>
%s
<form>
<label for="token">Enter the access token. “mosaik web” may have printed it at startup; otherwise ask the operator.</label>
<input id="token" name="token" type="password" autocomplete="current-password" required autofocus>
<button>Sign in</button>
</form>
</main>
`

// maxCookieSize is the largest name and value of a cookie, in bytes, that browsers store.
const maxCookieSize = 4096

// checkLogin validates a token that a user has entered.
func (s *server) checkLogin(r *http.Request, text string) (clientToken, error) {
	token, err := s.checkToken(r.Context(), text)
	switch limit := maxCookieSize - len(s.scopedCookieName()); {
	case err != nil && s.options.validator == nil:
		return clientToken{}, invalidToken(errors.New("it differs from the token of this server"))
	case err == nil && token.scoped != nil && len(text) > limit:
		return clientToken{}, errorf(functions.Unauthenticated, "the token has %d bytes, but a browser can store only %d; issue a token with fewer scopes or claims", len(text), limit)
	default:
		return token, err
	}
}

// signIn handles a page request with a token parameter, and reports whether r is one. For a valid token, it sets the login
// cookie and redirects to the URL without the token, which keeps the token out of the browser history. Otherwise it responds
// with the login page.
func (s *server) signIn(w http.ResponseWriter, r *http.Request) bool {
	text := s.tokenInQuery(r)
	if text == "" || !s.options.usesTokens() {
		return false
	}
	if err := s.checkOrigin(r); err != nil { // Otherwise an image on another origin could end the session.
		writeError(w, toProblem(err))
		return true
	}
	token, err := s.checkLogin(r, text)
	// The previous session also ends after a failure, because it may have more access than the user now expects.
	s.deleteLoginCookies(w, r)
	if err != nil {
		p := toProblem(s.limitRejected(r, err))
		setChallenges(w.Header(), p)
		writeLogin(w, p.httpStatus(), "The login failed: "+p.Message)
		return true
	}
	name, value := s.scopedCookieName(), text
	if token.static != nil {
		name, value = token.static.cookieName, token.static.cookieValue
	} else {
		// These would take precedence, and a browser withholds them when it follows a link from another site.
		for _, t := range s.options.static.current() {
			http.SetCookie(w, loginCookie(r, t.cookieName, ""))
		}
	}
	http.SetCookie(w, loginCookie(r, name, value))
	w.Header().Set("Location", "./")
	w.WriteHeader(http.StatusSeeOther)
	return true
}

// signOutPath is in the directory of the page, because a response can only delete the cookies of its own directory.
const signOutPath = "sign-out"

// signOut deletes the login cookies. It needs no valid token.
func (s *server) signOut(w http.ResponseWriter, r *http.Request) {
	if err := s.checkOrigin(r); err != nil {
		writeError(w, toProblem(err))
		return
	}
	s.deleteLoginCookies(w, r)
	w.WriteHeader(http.StatusNoContent)
}

// loginCookie returns a login cookie for the response to r. An empty value deletes the cookie.
func loginCookie(r *http.Request, name, value string) *http.Cookie {
	// Path is unset so that the browser uses the path it sees, which a proxy may have rewritten.
	c := &http.Cookie{
		Name: name, Value: value, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
	}
	if value == "" {
		c.MaxAge = -1
	}
	return c
}

// loginCookieNames returns the names of the request's login cookies for this server. Other cookies may belong to servers on
// other ports of the host.
func (s *server) loginCookieNames(r *http.Request) []string {
	var names []string
	if s.options.validator != nil {
		names = append(names, s.scopedCookieName())
	}
	for _, t := range s.options.static.current() {
		names = append(names, t.cookieName)
	}
	return slices.DeleteFunc(names, func(name string) bool { return len(r.CookiesNamed(name)) == 0 })
}

func (s *server) deleteLoginCookies(w http.ResponseWriter, r *http.Request) {
	for _, name := range s.loginCookieNames(r) {
		http.SetCookie(w, loginCookie(r, name, ""))
	}
}

// isSignedIn reports whether an admitted request has its access from a login cookie.
func (s *server) isSignedIn(r *http.Request) bool {
	return s.options.authorize == nil && !s.isExemptFromToken(r) && len(s.loginCookieNames(r)) > 0
}

// serveLogin responds with the login page to a request that was rejected with p. If the request has a token, the page explains
// why it is not accepted.
func serveLogin(w http.ResponseWriter, p *problem) {
	var failure string
	if p.bearerError != "" {
		failure = "The session has ended: " + p.Message
	}
	setChallenges(w.Header(), p)
	writeLogin(w, p.httpStatus(), failure)
}

// servePage responds to an admitted request with the dashboard, or with the login page if the token cannot read the
// status. Both have the status 200, because health checks request this path with any valid token.
func servePage(w http.ResponseWriter, r *http.Request) {
	if err := requireAccessToAll(scopesOf(r), scope.Read); err != nil {
		writeLogin(w, http.StatusOK, "The login failed: "+err.Error())
		return
	}
	files()[""].serve(w, r)
}

// writeLogin writes the login page. failure is empty if the user has not entered a token.
func writeLogin(w http.ResponseWriter, status int, failure string) {
	var content string
	if failure != "" {
		content = `<p class="refused" role="alert">` + html.EscapeString(failure) + `.</p>`
	}
	setCacheHeaders(w.Header(), "")
	w.Header().Set("Content-Type", contentTypes[".html"])
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, loginPage, content) // An error means that the client has disconnected.
}
