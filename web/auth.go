package web

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/functions"
)

// contentSecurityPolicy restricts the page to resources from its own origin and forbids embedding it in a frame.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
	"manifest-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// securityHeaders holds the browser security headers that every response carries. Responses share the values.
var securityHeaders = [...]struct {
	name  string // in canonical form
	value []string
}{
	{"Content-Security-Policy", []string{contentSecurityPolicy}},
	{"X-Content-Type-Options", []string{"nosniff"}},
	{"X-Frame-Options", []string{"DENY"}},
	{"Referrer-Policy", []string{"no-referrer"}},
	{"Cross-Origin-Opener-Policy", []string{"same-origin"}},
	{"Cross-Origin-Resource-Policy", []string{"same-origin"}},
}

func setSecurityHeaders(h http.Header) {
	for _, header := range securityHeaders {
		h[header.name] = header.value
	}
}

// clientToken is the token that a client has presented. At most one field is set.
type clientToken struct {
	scoped *scopedToken
	static *staticToken
}

// authenticate returns the client's token, if it needs one, or an error if the client may not use the API.
func (s *server) authenticate(r *http.Request, relPath string) (clientToken, error) {
	if err := s.checkOrigin(r); err != nil {
		return clientToken{}, err
	}
	switch o := &s.options; {
	case o.authorize != nil:
		if err := o.authorize(r); err != nil {
			p := toProblem(err)
			if p.Code == codeName(functions.Unknown) {
				p.Code = codeName(functions.PermissionDenied)
			}
			p.Effect = effectNone
			return clientToken{}, p
		}
		return clientToken{}, nil
	case o.usesTokens():
		if s.isExemptFromToken(r) {
			return clientToken{}, nil
		}
		return s.findToken(r, relPath)
	case s.trustsLocalUsers():
		return clientToken{}, checkLocal(r)
	default:
		return clientToken{}, errorf(functions.PermissionDenied, "%v", errNoTokenConfigured)
	}
}

var errNoTokenConfigured = errors.New("the network has a secret, so all clients need a token, but this server has none; " +
	"give it one with --token-file, $MOSAIK_WEB_TOKEN or web.Token, or allow all users of its host with --allow-local-users or web.AllowLocalUsers")

// trustsLocalUsers reports whether a server without tokens accepts the clients on its host.
func (s *server) trustsLocalUsers() bool { return s.options.localUsers || !RequiresToken(s.net) }

// isExemptFromToken reports whether a server with tokens gives a request full access because of [AllowLocalUsers].
func (s *server) isExemptFromToken(r *http.Request) bool {
	return s.options.localUsers && r.Header.Get("Authorization") == "" && checkLocal(r) == nil
}

// usesTokens reports whether a static token or scoped tokens are configured.
func (o *options) usesTokens() bool { return o.static.configured() || o.validator != nil }

func isSafeMethod(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// checkOrigin rejects cross-origin browser requests unless [Origins] allows them. Browsers already hide the response
// from the calling page, but the request itself may be expensive or have side effects.
func (s *server) checkOrigin(r *http.Request) error {
	if s.originAllowed(r.Header.Get("Origin")) {
		return nil
	}
	crossOrigin := s.options.crossOrigin.Check(r) != nil
	if isSafeMethod(r.Method) {
		switch r.Header.Get("Sec-Fetch-Site") {
		case "cross-site", "same-site":
			crossOrigin = r.Header.Get("Sec-Fetch-Mode") != "navigate" // Allow links to the page.
		case "":
			if origin := r.Header.Get("Origin"); origin != "" { // Older browsers do not send Sec-Fetch-Site.
				u, err := url.Parse(origin)
				crossOrigin = err != nil || u.Host != r.Host
			}
		}
	}
	if crossOrigin {
		return errorf(functions.PermissionDenied, "cross-origin request rejected; allow the origin with web.Origins or --origin")
	}
	return nil
}

// originAllowed reports whether origin was passed to [Origins].
func (s *server) originAllowed(origin string) bool {
	return origin != "" && slices.Contains(s.options.origins, strings.ToLower(origin))
}

// handleCORS sets the CORS headers for allowed origins. It reports whether r was a preflight request, in which case the
// response is complete.
func (s *server) handleCORS(w http.ResponseWriter, r *http.Request) bool {
	h := w.Header()
	if len(s.options.origins) > 0 {
		h.Add("Vary", "Origin")
	}
	origin := r.Header.Get("Origin")
	if !s.originAllowed(origin) {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
	h.Set("Access-Control-Expose-Headers", "ETag, Retry-After, WWW-Authenticate, Mosaik-Server, Mosaik-Idempotency, Mosaik-Heartbeat, Mosaik-Deferred, Mosaik-Stale")
	h.Set("Cross-Origin-Resource-Policy", "cross-origin")
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		return false
	}
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, PATCH, DELETE")
	h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Last-Event-ID, "+serverHeader+
		", Mosaik-Idempotency, Mosaik-Heartbeat, Mosaik-Values, traceparent, tracestate, baggage")
	h.Set("Access-Control-Allow-Private-Network", "true")
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}

// checkLocal accepts only direct requests from this host. It checks the Host header to prevent DNS rebinding, in which
// another site makes its own name resolve to the loopback address.
func checkLocal(r *http.Request) error {
	const allow = "to allow the request, use web.Token or web.Authorize, or give \"mosaik web\" or \"mosaik node\" a token"
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !from.Addr().Unmap().IsLoopback() {
		return errorf(functions.PermissionDenied, "only clients on the same host are allowed; "+allow)
	}
	if evidence := proxyEvidence(r); evidence != "" {
		return errorf(functions.PermissionDenied, "requests through a proxy are rejected because they may come from other hosts (detected %s); "+allow, evidence)
	}
	host := hostOf(r.Host)
	if _, err := netip.ParseAddr(host); err != nil && !strings.EqualFold(host, "localhost") {
		return errorf(functions.PermissionDenied, "the Host header must be an IP address or localhost, not %.80q; "+allow, r.Host)
	}
	return nil
}

// hostOf strips the port and IPv6 brackets from a Host header.
func hostOf(host string) string {
	if end := strings.LastIndexByte(host, ']'); strings.HasPrefix(host, "[") && end > 0 {
		return host[1:end]
	}
	name, _, _ := strings.Cut(host, ":")
	return name
}

// tokenParam is the query parameter that carries a token where a browser cannot send a header.
var tokenParam = param{"token", stringParam, "The access token, for an EventSource, which cannot send the Authorization header."}

// findToken checks the token of a request, which is in its Authorization header, in the query of an event stream, or in
// a login cookie.
func (s *server) findToken(r *http.Request, relPath string) (clientToken, error) {
	header := r.Header.Get("Authorization")
	if scheme, token, ok := strings.Cut(header, " "); ok && strings.EqualFold(scheme, "Bearer") {
		return s.checkToken(r.Context(), strings.TrimSpace(token))
	}
	if isEventSourcePath(relPath) {
		if token := s.tokenInQuery(r); token != "" {
			return s.checkToken(r.Context(), token)
		}
	}
	for _, t := range s.options.static.current() {
		for _, c := range r.CookiesNamed(t.cookieName) {
			if subtle.ConstantTimeCompare([]byte(c.Value), []byte(t.cookieValue)) == 1 {
				return clientToken{static: t}, nil
			}
		}
	}
	if c, err := r.Cookie(s.scopedCookieName()); err == nil && s.options.validator != nil {
		return s.checkToken(r.Context(), c.Value)
	}
	if header != "" {
		return clientToken{}, errInvalidToken()
	}
	return clientToken{}, errorf(functions.Unauthenticated, `token required: send the header "Authorization: Bearer TOKEN", or open the page with ?token=TOKEN`)
}

func errInvalidToken() error {
	return invalidToken(errors.New(`send the header "Authorization: Bearer TOKEN"`))
}

// invalidToken returns the error for a request whose token is not accepted.
func invalidToken(cause error) *problem {
	p := errorf(functions.Unauthenticated, "invalid token: %v", cause)
	p.bearerError = "invalid_token"
	return p
}

// setChallenges sets the WWW-Authenticate header of the response to a failed request. The first challenge of a 401 has no
// parameters, because existing clients compare it literally.
func setChallenges(h http.Header, p *problem) {
	if p.httpStatus() == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", "Bearer")
	}
	if p.bearerError != "" {
		h.Add("WWW-Authenticate", `Bearer error="`+p.bearerError+`"`)
	}
}

// checkToken validates the text of a token.
func (s *server) checkToken(ctx context.Context, text string) (clientToken, error) {
	if t := findStaticToken(s.options.static.current(), text); t != nil {
		return clientToken{static: t}, nil
	}
	if s.options.validator == nil {
		return clientToken{}, errInvalidToken()
	}
	t, err := s.tokens.get(ctx, text)
	return clientToken{scoped: t}, err
}

// tokenInQuery returns the value of tokenParam.
func (s *server) tokenInQuery(r *http.Request) string {
	token := r.URL.Query().Get(tokenParam.name)
	if pasted := strings.ReplaceAll(token, " ", "+"); s.isToken(pasted) { // An unescaped "+" in Base64 decodes as a space.
		return pasted
	}
	return strings.TrimSpace(token)
}

func (s *server) isToken(token string) bool {
	return findStaticToken(s.options.static.current(), token) != nil
}

// scopedCookieName returns the name of the login cookie that holds a scoped token.
func (s *server) scopedCookieName() string { return "mosaik-token-" + s.net.NetworkID().Short() }
