package stream

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// TestPublishSubscribe checks that a subscriber prints the published lines, in each format.
func TestPublishSubscribe(t *testing.T) {
	for _, c := range []struct {
		format   Format
		in, want string
		key      string
		keys     []string
	}{
		{Text, "one\n\ntwo\n", "one\n\ntwo\n", "", nil},
		{Text, "\ufeffone\r\ntwo", "one\ntwo\n", "", nil},
		{Bytes, "\xef\xbb\xbfa\n", "\xef\xbb\xbfa\n", "", nil},
		{Bytes, "\x00\xff\nb\n", "\x00\xff\nb\n", "", nil},
		{JSON, `{"a": 1}` + "\n[2]\n", `{"a": 1}` + "\n[2]\n", "", nil},
		{JSON, `{"s": "ETH"}` + "\n" + `{"s": "SOL"}` + "\n" + `{"s": "BTC"}` + "\n", `{"s": "ETH"}` + "\n" + `{"s": "BTC"}` + "\n", "s", []string{"ETH", "BTC"}},
	} {
		t.Run(string(c.format)+c.key, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				ctx, _, peer := startPeer(t)
				cfg := Config{
					Network: peer.Network, Stream: "lines", Format: c.format, Log: io.Discard,
					Options: peer.Options,
				}
				var out bytes.Buffer
				sub, pub := cfg, cfg
				sub.Out, sub.Keys, sub.Count = &out, c.keys, strings.Count(c.want, "\n")
				pub.In, pub.Lag, pub.Key = strings.NewReader(c.in), streams.Block, c.key
				done := make(chan error, 1)
				go func() { done <- Subscribe(ctx, sub) }()
				if err := Publish(ctx, pub); err != nil {
					t.Fatal(err)
				}
				if err := <-done; err != nil {
					t.Fatal(err)
				}
				if out.String() != c.want {
					t.Errorf("printed %q, want %q", out.String(), c.want)
				}
			})
		})
	}
}

// TestFormatMismatch checks that both sides report a format mismatch, and that the publisher reports that it is
// waiting.
func TestFormatMismatch(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, _, peer := startPeer(t)
		runCtx, stop := context.WithCancel(ctx)
		defer stop()
		log := new(syncBuffer)
		config := func(format Format) Config {
			return Config{
				Network: peer.Network, Stream: "lines", Format: format, Log: log, In: strings.NewReader("1\n"), Out: io.Discard,
				Options: peer.Options,
			}
		}
		done := make(chan error, 2)
		go func() { done <- Publish(runCtx, config(JSON)) }()
		go func() { done <- Subscribe(runCtx, config(Text)) }()
		for _, want := range []string{
			"waiting for a consumer", "rejected a consumer", "no items from a producer", "this side uses json", "this side uses text",
		} {
			for !strings.Contains(log.String(), want) {
				select {
				case <-time.After(10 * time.Millisecond):
				case <-ctx.Done():
					t.Fatalf("the log does not contain %q:\n%s", want, log)
				}
			}
		}
		stop()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
	})
}

// TestSecretMismatch checks that both sides report a secret mismatch exactly once.
func TestSecretMismatch(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	t.Setenv(local.Env, filepath.Join(t.TempDir(), "registry"))
	runCtx, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan error, 2)
	var log [2]*syncBuffer
	for i := range log {
		log[i] = new(syncBuffer)
		c := Config{
			Network: "test of stream secrets", Stream: "lines", Format: Text, Log: log[i], In: strings.NewReader("1\n"), Out: io.Discard,
		}
		if i == 0 {
			go func() { done <- Subscribe(runCtx, c) }()
			continue
		}
		c.Options = []mosaik.Option{mosaik.WithSecret("abc")}
		go func() { done <- Publish(runCtx, c) }()
	}
	for i, s := range log {
		for !strings.Contains(s.String(), "both sides need the same --secret") {
			select {
			case <-time.After(10 * time.Millisecond):
			case <-ctx.Done():
				t.Fatalf("side %d does not report the secret mismatch:\n%s", i, s)
			}
		}
	}
	stop()
	for range log {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	for i, s := range log {
		if n := strings.Count(s.String(), "--secret"); n != 1 {
			t.Errorf("side %d reports the mismatch %d times:\n%s", i, n, s)
		}
	}
}

// TestInvalidLinesAreSkipped checks that invalid lines are reported and skipped, and that the following lines are sent.
func TestInvalidLinesAreSkipped(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		ctx, _, peer := startPeer(t)
		log := new(syncBuffer)
		var out bytes.Buffer
		c := Config{
			Network: peer.Network, Stream: "lines", Format: JSON, Log: log, In: strings.NewReader("1\n{\n3\nfour\n5\n"), Out: &out, Count: 3, Lag: streams.Block,
			Options: peer.Options,
		}
		done := make(chan error, 1)
		go func() { done <- Subscribe(ctx, c) }()
		err := Publish(ctx, c)
		if err == nil || !strings.Contains(err.Error(), "2 of 5 lines") {
			t.Errorf("publish: %v", err)
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if out.String() != "1\n3\n5\n" {
			t.Errorf("printed %q", out.String())
		}
		for _, want := range []string{"skipped line 2", "skipped line 4"} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the log does not contain %q:\n%s", want, log)
			}
		}
		c.Count = 1
		for want, line := range map[string]string{"it is longer": `"` + strings.Repeat("x", maxLineBytes) + `"`, "the text is not UTF-8": "2\xe9"} {
			c.In = strings.NewReader("1\n" + line + "\n")
			go func() { done <- Subscribe(ctx, c) }()
			if err := Publish(ctx, c); err == nil || !strings.Contains(err.Error(), "line 2 of the input: "+want) {
				t.Errorf("got %v, want %s", err, want)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
	})
}

// syncBuffer is a string buffer that is safe for concurrent use.
type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (s *syncBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func TestConfigErrors(t *testing.T) {
	t.Parallel()
	cfg := Config{Network: "n", Stream: "s", Format: "xml", Log: io.Discard, Options: []mosaik.Option{mosaik.WithoutRegistry()}}
	if err := Publish(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "xml") {
		t.Errorf("publish: %v", err)
	}
	if err := Subscribe(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "xml") {
		t.Errorf("subscribe: %v", err)
	}
	cfg.Format, cfg.Wait, cfg.In = Text, 50*time.Millisecond, strings.NewReader("x\n")
	if err := Publish(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "no consumer within 50ms") {
		t.Errorf("publish without consumers: %v", err)
	}
	if _, err := parseDocument([]byte("{")); err == nil {
		t.Error("invalid JSON was accepted")
	}
}
