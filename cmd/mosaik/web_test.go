package main

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// startWeb runs "mosaik web" until the test finishes, and returns the URL that it prints.
func startWeb(t *testing.T, args ...string) string {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	out, w := io.Pipe()
	root := rootCommand()
	root.SetArgs(append([]string{"web", "--http", "127.0.0.1:0"}, args...))
	root.SetOut(w)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := root.ExecuteContext(ctx); err != nil {
			t.Errorf("mosaik web: %v", err)
		}
		w.Close()
	}()
	t.Cleanup(func() {
		stop()
		<-done
	})
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(address)
}

// A server that has once read the revocations rejects scoped tokens after a restart without the storage nodes.
func TestWebRestartsWithoutStorageNodes(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for seconds")
	dir := t.TempDir()
	for _, name := range []string{"XDG_CACHE_HOME", "HOME", "LocalAppData"} {
		t.Setenv(name, dir)
	}
	network, key := t.Name(), filepath.Join(dir, "api.key")
	mustRun := func(args ...string) string {
		out, err := run(t, args...)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(out)
	}
	mustRun("token", "keygen", key)
	token := mustRun("token", "issue", key, "--scope", "call:upper")
	want := func(t *testing.T, status int, url string) {
		t.Helper()
		req := httptest.NewRequestWithContext(t.Context(), "GET", url, nil)
		req.RequestURI, req.Close = "", true
		req.Header.Set("Authorization", "Bearer "+token)
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != status {
			t.Errorf("%s: got %s, want %d", url, res.Status, status)
		}
	}
	t.Run("with a storage node", func(t *testing.T) {
		storage, err := mosaik.New(t.Context(), network, mosaik.WithTags(metastore.NodeTag))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { storage.Close() })
		if _, err := metastore.Open(storage, metastore.Options{Voter: true, Members: 1}); err != nil {
			t.Fatal(err)
		}
		mustRun("token", "revoke", network, token)
		want(t, 401, startWeb(t, network, "--token-keys", key+".pub")+"api/about")
	})
	restarted := startWeb(t, network, "--token-keys", key+".pub")
	optedOut := startWeb(t, network, "--token-keys", key+".pub", "--require-revocations=false")
	want(t, 503, restarted+"ready")
	want(t, 503, restarted+"api/about")
	want(t, 200, optedOut+"api/about")
}

func TestWebToken(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string]string{
		"--token-file: the token has 5 characters": "--token-file=" + file,
		"7070 is only a port":                      "--http=7070",
		"--origin: ":                               "--origin=shop.example",
		"requires --token-keys":                    "--require-revocations",
		"NETWORK is missing":                       "--read-only",
	} {
		all := []string{"web", "--http=127.0.0.1:0", args} // The default port may be in use.
		if !strings.Contains(want, "NETWORK") {
			all = append(all, t.Name())
		}
		if _, err := run(t, all...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
	if err := os.WriteFile(file, []byte("correct horse&battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	page := startWeb(t, t.Name(), "--token-file", file)
	if !strings.HasSuffix(page, "/?token=correct+horse%26battery") {
		t.Errorf("got %s", page)
	}
}
