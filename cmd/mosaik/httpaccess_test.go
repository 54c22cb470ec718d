package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

const (
	httpTestSecret = "--secret=0f3c9a7e51b24d68a0c1e7f94b3d2856"
	httpTestToken  = "7d1e0b5c93a84f26b7e1c0d95a3f8246"
)

// startHTTPNode runs "mosaik node --http" until the test finishes, and returns the URL of its root path.
func startHTTPNode(t *testing.T, args ...string) string {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	log, w := io.Pipe()
	root := rootCommand()
	root.SetArgs(append([]string{"node", "--http=127.0.0.1:0"}, args...))
	root.SetOut(io.Discard)
	root.SetErr(w)
	done := make(chan error, 1)
	go func() {
		done <- root.ExecuteContext(ctx)
		w.Close()
	}()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("mosaik node: %v", err)
		}
	})
	serving := regexp.MustCompile(`serving /ready.* address=(\S+)`)
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if match := serving.FindStringSubmatch(lines.Text()); match != nil {
			go func() { _, _ = io.Copy(io.Discard, log) }() // It ends with the command.
			return "http://" + match[1] + "/"
		}
	}
	t.Fatal("the node has not served HTTP")
	return ""
}

// httpCall is a request of a test. The zero value is a GET without a token.
type httpCall struct{ method, body, token, host string }

// do sends the request, and returns the status and the body of the response.
func (c httpCall) do(t *testing.T, url string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), c.method, url, strings.NewReader(c.body))
	if err != nil {
		t.Fatal(err)
	}
	req.Host, req.Close = c.host, true
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(body)
}

// want checks the status of the response and a part of its body, and returns the body.
func (c httpCall) want(t *testing.T, status int, part, url string) string {
	t.Helper()
	got, body := c.do(t, url)
	if got != status || !strings.Contains(body, part) {
		t.Errorf("%s: got %d %.300s, want %d and %q", url, got, body, status, part)
	}
	return body
}

// await repeats the request until the response has the status 200 and contains part.
func (c httpCall) await(t *testing.T, part, url string) {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		status, body := c.do(t, url)
		if status == http.StatusOK && strings.Contains(body, part) {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: got %d %.300s, want 200 and %q", url, status, body, part)
		}
	}
}

// tempFile returns the path of a new file with the given text.
func tempFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// newTokenKey returns the --token-keys flag of a new key, and a function that issues tokens with that key.
func newTokenKey(t *testing.T) (flag string, issue func(scope string) string) {
	t.Helper()
	key := filepath.Join(t.TempDir(), "api.key")
	token := func(args ...string) string {
		out, err := run(t, append([]string{"token"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	token("keygen", key)
	return "--token-keys=" + key + ".pub", func(scope string) string { return token("issue", key, "--scope", scope) }
}

// wantRefusal checks that a server does not start, and that its error has all parts.
func wantRefusal(t *testing.T, args []string, parts ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // It stops a server that has started.
	defer cancel()
	root := rootCommand()
	root.SetArgs(append(args, t.Name(), "--http=127.0.0.1:0"))
	root.SetOut(io.Discard)
	root.SetErr(io.Discard)
	err := root.ExecuteContext(ctx)
	if err == nil {
		t.Fatalf("%q has started", args)
	}
	mustContain(t, err.Error(), parts...)
}

func TestEmptyToken(t *testing.T) {
	for _, command := range []string{"node", "web"} {
		for _, flag := range []string{"--token-file", "--token-keys", "--token-audience", "--revoked-tokens"} {
			wantRefusal(t, []string{command, flag + "="}, flag+" is empty")
		}
		for value, want := range map[string]string{
			"": "$MOSAIK_WEB_TOKEN is set but empty", " \n": "is set but empty", "hunter2": "want at least 16", "# shop\n" + httpTestToken: "several lines",
		} {
			t.Setenv(webTokenEnv, value)
			wantRefusal(t, []string{command}, want)
		}
	}
}

// The status shows the error of a job only to clients that may read everything. The open paths show nothing of the job.
func TestStatusNeedsToken(t *testing.T) {
	t.Parallel()
	keys, issue := newTokenKey(t)
	url := startHTTPNode(t, t.Name(), httpTestSecret, keys, "--in-memory", "--members=1", "--queue=resets", "--max-attempts=1", "--token-file", tempFile(t, httpTestToken))
	reader := httpCall{token: issue("read:*")}
	reader.await(t, `"max_attempts":1`, url+"api/queues/resets/jobs/policy")
	httpCall{method: "PUT", token: httpTestToken, body: `"value-4711"`}.want(t, 200, "", url+"api/queues/resets?key=key-4711")
	job := httpCall{method: "POST", token: httpTestToken}.want(t, 200, "", url+"api/queues/resets/take?wait=10s")
	lease := regexp.MustCompile(`"id":"([^"]+)"`).FindStringSubmatch(job)
	if lease == nil {
		t.Fatalf("the job %s has no lease", job)
	}
	httpCall{method: "POST", token: httpTestToken, body: "error-4711"}.want(t, 200, "", url+"api/queues/resets/jobs/"+lease[1]+"/fail")

	reader.await(t, "error-4711", url+"status")
	httpCall{}.want(t, 401, "token required", url+"status")
	httpCall{token: issue("read:resets")}.want(t, 403, "read:*", url+"status")
	for _, path := range []string{"ready", "metrics"} {
		if body := (httpCall{}).want(t, 200, "", url+path); strings.Contains(body, "-4711") {
			t.Errorf("/%s shows the job:\n%s", path, body)
		}
	}
}

func TestStatusWithoutAPI(t *testing.T) {
	t.Parallel()
	open := startHTTPNode(t, t.Name(), "--no-api")
	httpCall{}.want(t, 200, `"started"`, open+"status")
	httpCall{host: "other.example"}.want(t, 403, "Host", open+"status")
	for _, path := range []string{"", "api/status", "mosaik.py"} {
		httpCall{}.want(t, 404, "", open+path)
	}
	closed := startHTTPNode(t, t.Name()+" with a secret", "--no-api", httpTestSecret)
	httpCall{}.want(t, 403, "--allow-local-users", closed+"status")
	httpCall{}.want(t, 200, "", closed+"metrics")
}

// Other users of the host must not get the access of a node whose secret they lack.
func TestSecretRequiresTokenOnLoopback(t *testing.T) {
	t.Parallel()
	wantRefusal(t, []string{"node", httpTestSecret}, "--token-file", "--allow-local-users", "--no-api")
	httpCall{}.want(t, 200, "", startHTTPNode(t, t.Name(), httpTestSecret, "--allow-local-users")+"api/about")
	httpCall{}.want(t, 200, "", startWeb(t, t.Name(), httpTestSecret, "--allow-local-users")+"api/about")

	link := startWeb(t, t.Name(), httpTestSecret)
	url, token, _ := strings.Cut(link, "?token=")
	httpCall{}.want(t, 401, "token required", url+"api/about")
	httpCall{token: token}.want(t, 200, "", url+"api/about")

	jar, _ := cookiejar.New(nil) // It cannot fail without options.
	browser := &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}
	res, err := browser.Get(link)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != http.StatusOK || res.Request.URL.String() != url || res.Header.Get("Referrer-Policy") != "no-referrer" {
		t.Errorf("the link leads to %s with %s and the headers %v", res.Request.URL, res.Status, res.Header)
	}
}

// A server that starts while the storage nodes are down does not accept a token that they have revoked.
func TestRevokedTokenWithoutStorageNodes(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	t.Parallel()
	network := t.Name()
	keys, issue := newTokenKey(t)
	revoked, valid := httpCall{token: issue("call:*")}, httpCall{token: issue("call:*")}
	var running string
	parent := t // The server outlives the subtest and its storage node.
	t.Run("with a storage node", func(t *testing.T) {
		valid.await(t, "", startHTTPNode(t, network, keys, "--in-memory", "--members=1")+"api/about") // No token has been revoked yet.
		if _, err := run(t, "token", "revoke", network, tempFile(t, "# worker\n"+revoked.token)); err != nil {
			t.Fatal(err)
		}
		running = startWeb(parent, network, keys)
		valid.await(t, "", running+"api/about")
	})
	revoked.want(t, 401, "revoked", running+"api/about")
	valid.want(t, 200, "", running+"api/about")

	network += " without nodes"
	started := startWeb(t, network, keys)
	required := startWeb(t, network, keys, "--require-revocations")
	withFile := startWeb(t, network+" and a file", keys, "--revoked-tokens", tempFile(t, ""))
	optedOut := startWeb(t, network+" and revocations", keys, "--require-revocations=false")
	revoked.want(t, 503, "--revoked-tokens", started+"api/about")
	httpCall{}.want(t, 503, "--revoked-tokens", required+"ready")
	valid.await(t, "", withFile+"api/about")
	valid.await(t, "", optedOut+"api/about")
}

// A node without --data and --in-memory keeps no collection, but serves those of other nodes.
func TestNodeWithoutData(t *testing.T) {
	t.Parallel()
	wantRefusal(t, []string{"node", "--map=stock"}, "--data", "--in-memory")
	gateway := startHTTPNode(t, t.Name())
	create := httpCall{method: http.MethodPut, body: "{}"}
	if status, body := create.do(t, gateway+"api/collections/map/stock"); status < 400 || !strings.Contains(body, "--in-memory") {
		t.Errorf("a creation without a storage node got %d %s", status, body)
	}
	httpCall{}.await(t, "", gateway+"ready")

	storage := startHTTPNode(t, t.Name(), "--in-memory", "--members=1", "--map=stock")
	httpCall{method: http.MethodPut, body: "12"}.await(t, "", storage+"api/maps/stock?key=apples")
	httpCall{}.await(t, "12", gateway+"api/maps/stock?key=apples")
}
