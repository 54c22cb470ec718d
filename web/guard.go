package web

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/functions"
)

// policy keeps the page from loading or running anything that is not from this handler, and from being shown within
// another page.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
	"manifest-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// harden sets the headers of every answer that tell browsers what not to do with it.
func harden(h http.Header) {
	h.Set("Content-Security-Policy", policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
}

// admit returns an error if the client may not make the request.
func (s *site) admit(r *http.Request) error {
	if err := s.checkOrigin(r); err != nil {
		return err
	}
	switch o := &s.options; {
	case o.authorize != nil:
		if err := o.authorize(r); err != nil {
			p := explain(err)
			if p.Code == codeName(functions.Unknown) {
				p.Code = codeName(functions.PermissionDenied)
			}
			p.Effect = none
			return p
		}
	case o.token != nil:
		if !s.hasToken(r) {
			if r.Header.Get("Authorization") != "" {
				return failf(functions.Unauthenticated, `the token is wrong: send "Bearer TOKEN" in the header "Authorization"`)
			}
			return failf(functions.Unauthenticated, `this needs the token: send the header "Authorization: Bearer TOKEN", or open the page with ?token=TOKEN`)
		}
	default:
		if err := checkLocal(r); err != nil {
			return err
		}
	}
	if s.options.readOnly && !safe(r.Method) && r.Method != http.MethodOptions {
		return failf(functions.PermissionDenied, "this interface is read-only")
	}
	return nil
}

func safe(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// checkOrigin refuses what pages of other sites have a browser ask for, unless [Origins] allows it. Browsers keep such pages
// from reading answers anyway, but a request alone may cost or change something.
func (s *site) checkOrigin(r *http.Request) error {
	if s.friendly(r.Header.Get("Origin")) {
		return nil
	}
	foreign := s.options.cross.Check(r) != nil
	if safe(r.Method) {
		switch r.Header.Get("Sec-Fetch-Site") {
		case "cross-site", "same-site":
			foreign = r.Header.Get("Sec-Fetch-Mode") != "navigate" // a link may lead here
		case "":
			if origin := r.Header.Get("Origin"); origin != "" { // an older browser
				u, err := url.Parse(origin)
				foreign = err != nil || u.Host != r.Host
			}
		}
	}
	if foreign {
		return failf(functions.PermissionDenied, "requests from the pages of other web sites are refused: the option web.Origins or --origin allows a site")
	}
	return nil
}

// friendly reports whether pages of an origin may use the interface.
func (s *site) friendly(origin string) bool {
	return origin != "" && slices.Contains(s.options.origins, strings.ToLower(origin))
}

// share has browsers hand the answer to a page of another site that may have it. It reports whether the request only asked
// for that.
func (s *site) share(w http.ResponseWriter, r *http.Request) bool {
	h := w.Header()
	if len(s.options.origins) > 0 {
		h.Add("Vary", "Origin")
	}
	origin := r.Header.Get("Origin")
	if !s.friendly(origin) {
		return false
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Allow-Credentials", "true")
	h.Set("Access-Control-Expose-Headers", "ETag, Retry-After, "+serverHeader)
	h.Set("Cross-Origin-Resource-Policy", "cross-origin")
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		return false
	}
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST, PUT, DELETE")
	h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Idempotency-Key, If-Match, If-None-Match, Last-Event-ID, "+serverHeader+
		", traceparent, tracestate, baggage")
	h.Set("Access-Control-Allow-Private-Network", "true")
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}

// checkLocal allows programs on this machine. A page on another site can make its own name stand for this machine; then the
// browser sends that name as the host.
func checkLocal(r *http.Request) error {
	const allow = "the options web.Token and web.Authorize, or a token for \"mosaik web\", allow more"
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !from.Addr().Unmap().IsLoopback() {
		return failf(functions.PermissionDenied, "only programs on the same machine are answered: "+allow)
	}
	if evidence := proxyEvidence(r); evidence != "" {
		return failf(functions.PermissionDenied, "requests through a proxy are refused, because they may come from other hosts (this one has %s): "+allow, evidence)
	}
	host := hostOf(r.Host)
	if _, err := netip.ParseAddr(host); err != nil && !strings.EqualFold(host, "localhost") {
		return failf(functions.PermissionDenied, "the host is %.80q, and must be an IP address or localhost: "+allow, r.Host)
	}
	return nil
}

// hostOf returns a host without its port and brackets.
func hostOf(host string) string {
	if end := strings.LastIndexByte(host, ']'); strings.HasPrefix(host, "[") && end > 0 {
		return host[1:end]
	}
	name, _, _ := strings.Cut(host, ":")
	return name
}

// hasToken reports whether a request has the token, or the cookie of a browser that has had it.
func (s *site) hasToken(r *http.Request) bool {
	if scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " "); ok && strings.EqualFold(scheme, "Bearer") {
		return s.isToken(strings.TrimSpace(token))
	}
	name, value := s.cookie()
	for _, c := range r.CookiesNamed(name) {
		if subtle.ConstantTimeCompare([]byte(c.Value), []byte(value)) == 1 {
			return true
		}
	}
	return false
}

func (s *site) isToken(token string) bool {
	sum := sha256.Sum256([]byte(token))
	return subtle.ConstantTimeCompare(sum[:], s.options.token) == 1
}

// cookie returns the name and the value of the cookie that stands for the token. The token cannot be computed from them.
// The name differs between handlers, because browsers send the cookies of one port to all ports of a host.
func (s *site) cookie() (name, value string) {
	sum := sha256.Sum256(append([]byte("mosaik web cookie "), s.options.token...))
	return "mosaik-web-" + hex.EncodeToString(sum[:4]), hex.EncodeToString(sum[4:])
}

// signIn gives a browser the cookie if the address has the token, and has it open the page without the token, which would
// stay in the browser's history. It reports whether it has answered.
func (s *site) signIn(w http.ResponseWriter, r *http.Request) bool {
	token := r.URL.Query().Get("token")
	pasted := strings.ReplaceAll(token, " ", "+") // a plus sign of Base64 that was not encoded
	if s.options.token == nil || !s.isToken(token) && !s.isToken(pasted) {
		return false
	}
	name, value := s.cookie()
	http.SetCookie(w, &http.Cookie{ // without a path it is that of the page, as the browser knows it: a proxy may have changed it
		Name: name, Value: value, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https",
	})
	w.Header().Set("Location", "./")
	w.WriteHeader(http.StatusSeeOther)
	return true
}
