package mosaik_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
)

// The incarnation of a node with a key file increases regardless of the clock. An invalid incarnation file does not
// prevent a start.
func TestIncarnationFile(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "node.key")
	path := key + ".incarnation"
	start := func() int64 {
		t.Helper()
		net, err := mosaik.New(t.Context(), "incarnations", mosaik.WithKeyFile(key), mosaik.WithoutRegistry(), mosaik.WithListen("127.0.0.1:0"))
		if err != nil {
			t.Fatal(err)
		}
		defer net.Close()
		start := net.Discovery().Me().Version().Start
		if text, err := os.ReadFile(path); err != nil || strings.TrimSpace(string(text)) != fmt.Sprint(start) {
			t.Errorf("the file holds %q, %v, want %d", text, err, start)
		}
		return start
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	before := time.Now().UnixMilli()
	if first := start(); first < before {
		t.Errorf("the first incarnation is %d, before the start at %d", first, before)
	}
	ahead := time.Now().Add(24 * time.Hour).UnixMilli()
	write(fmt.Sprintln(ahead)) // the clock was wrong
	if next := start(); next != ahead+1 {
		t.Errorf("incarnation %d is followed by %d", ahead, next)
	}
	for _, text := range []string{"", "soon", "-5", "99999999999999999999999"} {
		write(text)
		if next := start(); next < before || next >= ahead {
			t.Errorf("with the file content %q, the incarnation is %d", text, next)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(filepath.Dir(key), ".*")); len(left) > 0 {
		t.Errorf("temporary files remain: %v", left)
	}
}
