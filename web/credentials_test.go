package web

import (
	"crypto/tls"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// saveCredential writes a file and advances the virtual clock until the file has been reloaded.
func saveCredential(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Second)
}

func TestTokenFileRotation(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		path, old, next := filepath.Join(t.TempDir(), "token"), strings.Repeat("a", 32), strings.Repeat("b", 32)
		saveCredential(t, path, old)
		net := vtime.Net(t, 0).Add()
		handler := Handler(net, TokenFile(path))
		accepts := func(target, token string) bool {
			r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, nil), httptest.NewRecorder()
			r.Header.Set("Authorization", "Bearer "+token)
			handler.ServeHTTP(w, r)
			return w.Code == http.StatusOK
		}
		ended := make(chan bool, 1)
		go func() { ended <- accepts("/api/follow?of=status", old) }()
		for _, step := range []struct {
			text              string
			old, next, warned bool
		}{
			{"", true, false, true}, {next[:10], true, false, true}, {old[:20], true, false, true}, {"error: permission denied", true, false, true},
			{"\ufeff" + old + "\r\n\r\n# since March\r\n" + next, true, true, false}, {next, false, true, false},
			{"\n", false, true, true}, {"# leaked: " + next, false, false, true}, {"", false, false, true}, {next, false, true, false},
		} {
			saveCredential(t, path, step.text)
			got := [4]bool{accepts("/", old), len(ended) == 0, accepts("/", next), slices.Contains(net.Status().NoteCodes, status.CodeTokenFile)}
			if want := [4]bool{step.old, step.old, step.next, step.warned}; got != want {
				t.Errorf("%q: old token, its stream, new token and warning are %v, want %v", step.text, got, want)
			}
		}
	})
}

// The file is watched before the first request, and a token survives a rewrite that pauses between two lines.
func TestTokenFileRewritten(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		path, a, b, c := filepath.Join(t.TempDir(), "token"), strings.Repeat("a", 32), strings.Repeat("b", 32), strings.Repeat("c", 32)
		saveCredential(t, path, a)
		net := vtime.Net(t, 0).Add()
		api := serveHandler(t, net, Handler(net, TokenFile(path)))
		saveCredential(t, path, b+"\n"+c)
		api.want(401, "", "GET", "api/about", "", bearer(a)...)
		noError[any](t)(nil, os.WriteFile(path, []byte(b+"\n"), 0o600))
		time.Sleep(300 * time.Millisecond)
		api.want(200, "", "GET", "api/about", "", bearer(c)...)
		time.Sleep(700 * time.Millisecond)
		api.want(401, "", "GET", "api/about", "", bearer(c)...)
	})
}

// A file with only comments ends all requests, and does not open the server to the clients on its host.
func TestTokenFileWithOnlyComments(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		var log logBuffer
		path, token := filepath.Join(t.TempDir(), "token"), "+/Zk3mQ1vT8wYb0nHc5LxR7uJd2sAe9fGi4oPq6tVyE="
		saveCredential(t, path, token)
		net := vtime.Net(t, 0).Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		handler := Handler(net, TokenFile(path))
		get := func(target, authorization string) int {
			r, w := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://127.0.0.1"+target, nil), httptest.NewRecorder()
			r.RemoteAddr = "127.0.0.1:4711"
			r.Header.Set("Authorization", authorization)
			handler.ServeHTTP(w, r)
			return w.Code
		}
		stream := make(chan int, 1)
		go func() { stream <- get("/api/follow?of=status", "Bearer "+token) }()
		time.Sleep(time.Second)
		saveCredential(t, path, "# leaked: "+token+"\n")
		if len(stream) == 0 || <-stream != http.StatusOK {
			t.Error("the stream of the token has not started or not ended")
		}
		for _, authorization := range []string{"Bearer " + token, "Bearer ", ""} {
			if code := get("/api/about", authorization); code != http.StatusUnauthorized {
				t.Errorf("%q gets %d", authorization, code)
			}
		}
		if log.count("no static token is valid") != 1 {
			t.Error("the log does not have one warning")
		}
		if err := TokenFile(path)(new(options)); err == nil || !strings.Contains(err.Error(), "only comments") {
			t.Errorf("at the start: %v", err)
		}
	})
}

// Each id or token in a revocation file is revoked, or the log and the status report it until the file is corrected.
func TestRevocationFileIgnoresNothing(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		var log logBuffer
		const jti = "QWERTYUIOPASDFGHJKLZ2CVBNM"
		net, i := vtime.Net(t, 0).Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil)))), newIssuer(t)
		static, token, named := strings.Repeat("a", 64), i.issue(time.Hour, "read:*", jwt.TokenID(jti)), i.issue(time.Hour, "read:*", jwt.TokenID("ann"))
		api := serve(t, net, i.option, Token(static))
		for _, step := range []struct {
			file, token string
			code        int
			report      string
		}{
			{"Bearer " + token, token, 401, ""},
			{"id          " + jti + "\nsubject     worker", token, 200, "an id on line 1 is not revoked"},
			{jti + " laptop of Ann", token, 401, ""},
			{"1. bob\n2. ann", named, 200, "an id on line 2 is not revoked"},
			{static, static, 200, "lists a static token"},
			{"ann # replaced by " + jti, token, 200, ""},
		} {
			saveCredential(t, i.revoked, step.file)
			api.want(step.code, "", "GET", "api/about", "", bearer(step.token)...)
			time.Sleep(time.Second)
			s := net.Status()
			if slices.Contains(s.NoteCodes, status.CodeTokenFile) != (step.report != "") || !strings.Contains(strings.Join(s.Notes, "\n"), step.report) {
				t.Errorf("%q: the notes are %q, want %q", step.file, s.Notes, step.report)
			}
			if step.report != "" && log.count(step.report) != 1 {
				t.Errorf("%q: the report is logged %d times", step.file, log.count(step.report))
			}
		}
	})
}

// The server reads the files that clients read. A version with any other line is rejected as a whole.
func TestTokenFileGrammar(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		var log logBuffer
		path, token := filepath.Join(t.TempDir(), "token"), strings.Repeat("a", 32)
		saveCredential(t, path, token)
		net := vtime.Net(t, 0).Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		api := serveHandler(t, net, Handler(net, TokenFile(path)))
		for i, layout := range []string{"\ufeffTOKEN\r\n", "# shop\nTOKEN\n", "TOKEN\n" + token + "\n", `"TOKEN"` + "\n"} {
			token = strings.Repeat(string(rune('b'+i)), 32)
			saveCredential(t, path, strings.Replace(layout, "TOKEN", token, 1))
			api.want(200, "", "GET", "api/about", "", bearer(token)...)
		}
		for _, line := range []string{
			"production-tokens:", "MOSAIK_WEB_TOKEN=", "OLD=" + token,
			"production-tokens", "MOSAIK_WEB_TOKEN", "api.shop.example.com", "rotated-2027-01-09",
		} {
			saveCredential(t, path, token+"\n"+line+"\n")
			api.want(200, "", "GET", "api/about", "", bearer(token)...)
			api.want(401, "", "GET", "api/about", "", bearer(line)...)
			if err := TokenFile(path)(new(options)); err == nil || !strings.Contains(err.Error(), "line 2 ") {
				t.Errorf("%q at the start: %v", line, err)
			}
		}
		if log.count("line 2 ") == 0 || log.count(token) > 0 {
			t.Error("the log lacks the number of the line, or has the token")
		}
	})
}

// A server accepts a token with an audience only if the audience is its own, also if it has none.
func TestTokenForOtherAudience(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		key := noError[jwt.Key](t)(jwt.GenerateKey("EdDSA"))
		audiences := map[string][]jwt.Option{"none": nil, "shop": {jwt.Audience("shop")}, "staging": {jwt.Audience("staging")}}
		for own, conditions := range audiences {
			validator := noError[*jwt.BearerValidator](t)(jwt.NewBearerValidator(append(conditions, jwt.Keys(key), jwt.RevokedFile(os.DevNull))...))
			api := serve(t, vtime.Net(t, 0).Add(), ScopedTokens(validator))
			for audience, claims := range audiences {
				token := noError[string](t)(IssueToken(noError[*jwt.Signer](t)(jwt.NewIssuer(key, claims...)), time.Hour, []string{"admin:*"}))
				if audience == own {
					api.want(200, "", "GET", "api/about", "", bearer(token)...)
				} else {
					api.want(401, "aud is", "GET", "api/about", "", bearer(token)...)
				}
			}
		}
	})
}

func TestPageWithNarrowToken(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, i := vtime.Net(t, 0).Add(), newIssuer(t)
		r, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
		r.Header.Set("Authorization", "Bearer "+i.issue(time.Hour, "read:map/m"))
		Handler(net, i.option).ServeHTTP(w, r)
		if w.Code != http.StatusOK || !strings.Contains(w.Body.String(), "lacks the scope") {
			t.Errorf("got %d %s", w.Code, w.Body)
		}
	})
}

// The metric and the status report credentials that are due, also if they are already old when the node loads them.
func TestCredentialExpiry(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ticketFile, certFile := filepath.Join(t.TempDir(), "node.jwt"), filepath.Join(t.TempDir(), "tls.pem")
		expiredCert, expiredKey := selfSigned(t, 1)
		time.Sleep(2 * time.Hour)
		registry := prometheus.NewRegistry()
		net := vtime.Net(t, 0).Add(mosaik.WithTicketFile(ticketFile), mosaik.WithMetrics(registry))
		check := func(labels, note string) {
			t.Helper()
			w := httptest.NewRecorder()
			promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
			if !strings.Contains(w.Body.String(), "mosaik_credential_expiry_timestamp_seconds{"+labels) {
				t.Errorf("no series has the labels %s", labels)
			}
			s := net.Status()
			if slices.Contains(s.NoteCodes, status.CodeCredentialExpiry) != (note != "") || !strings.Contains(strings.Join(s.Notes, "\n"), note) {
				t.Errorf("the notes are %q, want %q", s.Notes, note)
			}
		}
		signer := newIssuer(t).signer
		issue := func(age time.Duration) string {
			return string(noError[tickets.Ticket](t)(signer.Issue(net.ID(), time.Hour, jwt.IssuedAt(time.Now().Add(-age)))).Data)
		}
		old, fresh := issue(50*time.Minute), issue(0)
		saveCredential(t, ticketFile, old)
		check(`due="true",kind="ticket"`, "the ticket expires at")
		if codes := net.Status().NoteCodes; !slices.Contains(codes, status.CodeTicketFile) {
			t.Errorf("the codes %q lack %s", codes, status.CodeTicketFile)
		}
		saveCredential(t, ticketFile, "")
		check(`due="true",kind="ticket"`, "the ticket expires at")
		time.Sleep(10 * time.Minute)
		check(`due="true",kind="ticket"`, "the ticket expired at")
		old = issue(time.Minute)
		saveCredential(t, ticketFile, old)
		saveCredential(t, ticketFile, fresh[:len(fresh)-6])
		saveCredential(t, ticketFile, fresh)
		check(`due="false",kind="ticket"`, "")
		if !slices.ContainsFunc(net.Discovery().Me().Tickets(), func(t tickets.Ticket) bool { return string(t.Data) == old }) {
			t.Error("a partly written ticket has displaced the previous ticket")
		}
		ahead := time.Now().Add(20 * time.Second)
		saveCredential(t, ticketFile, string(noError[tickets.Ticket](t)(signer.Issue(net.ID(), time.Hour, jwt.IssuedAt(ahead), jwt.NotBefore(ahead))).Data))
		if s := net.Status(); slices.Contains(s.NoteCodes, status.CodeTicketFile) {
			t.Errorf("an issuer whose clock is ahead causes the notes %q", s.Notes)
		}

		saveCredential(t, certFile, expiredCert+expiredKey)
		MonitorCertificate(net, noError[*tls.Config](t)(TLSConfig(certFile, certFile, slog.New(slog.DiscardHandler))), "shop")
		check(`due="true",kind="certificate"`, "shop expired at")
		cert, key := selfSigned(t, 2)
		for _, text := range []string{strings.TrimSpace(cert) + key, expiredCert + expiredKey} { // The second must not replace the first.
			saveCredential(t, certFile, text)
			check(`due="true",kind="certificate"`, "shop expires at")
		}
		check(`due="true",kind="certificate"`, "valid only from")
	})
}
