package web

import (
	"cmp"
	"errors"
	"fmt"
	"html"
	"net/http"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/scope"
)

// loginPage asks a browser for the token. Its argument is HTML.
const loginPage = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>mosaik</title>
<link rel="stylesheet" href="page/style.css">
<main class="login">
<h1>mosaik</h1>
%s
<form>
<label for="token">Enter the access token. “mosaik web” may have printed it at startup; otherwise ask the operator.</label>
<input id="token" name="token" type="password" autocomplete="current-password" required autofocus>
<button>Open</button>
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

// serveLogin responds with the login page to a request that was rejected with p. The page explains why the token in the
// URL or, if there is none, the token in the cookie is not accepted.
func (s *server) serveLogin(w http.ResponseWriter, r *http.Request, p *problem) {
	failure := s.checkLoginInQuery(r)
	if failure == nil && p.bearerError != "" {
		failure = p
	}
	setChallenges(w.Header(), p)
	writeLogin(w, p.httpStatus(), failure)
}

// servePage responds to an admitted request with the dashboard, or with the login page if the token cannot read the
// status. Both have the status 200, because health checks request this path with any valid token.
func (s *server) servePage(w http.ResponseWriter, r *http.Request) {
	if err := requireAccessToAll(scopesOf(r), scope.Read); err != nil {
		writeLogin(w, http.StatusOK, cmp.Or(s.checkLoginInQuery(r), err))
		return
	}
	files[""].serve(w, r)
}

// checkLoginInQuery validates the token in the URL, if there is one.
func (s *server) checkLoginInQuery(r *http.Request) (err error) {
	if text := s.tokenInQuery(r); text != "" {
		_, err = s.checkLogin(r, text)
	}
	return err
}

// writeLogin writes the login page. failure is nil if the user has not entered a token.
func writeLogin(w http.ResponseWriter, status int, failure error) {
	content := `<script type="module" src="page/login.js"></script>`
	if failure != nil {
		content = `<p class="refused" role="alert">The login failed: ` + html.EscapeString(failure.Error()) + `.</p>`
	}
	setCacheHeaders(w.Header(), "")
	w.Header().Set("Content-Type", contentTypes[".html"])
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, loginPage, content) // An error means that the client has disconnected.
}
