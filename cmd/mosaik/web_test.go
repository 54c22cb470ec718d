package main

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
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

func TestWebToken(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("short\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string]string{
		"--token-file: line 1 is not a token": "--token-file=" + file,
		"7070 is only a port":                 "--http=7070",
		"--origin: ":                          "--origin=shop.example",
		"requires --token-keys":               "--require-revocations",
		"NETWORK is missing":                  "--read-only",
	} {
		all := []string{"web", "--http=127.0.0.1:0", args} // The default port may be in use.
		if !strings.Contains(want, "NETWORK") {
			all = append(all, t.Name())
		}
		if _, err := run(t, all...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
	if err := os.WriteFile(file, []byte("correct+horse/battery\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	page := startWeb(t, t.Name(), "--token-file", file)
	if !strings.HasSuffix(page, "/") {
		t.Errorf("got %s, want a URL without the configured token", page)
	}
}
