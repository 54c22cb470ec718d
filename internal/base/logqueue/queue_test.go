package logqueue

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// gatedHandler is a text handler that blocks, like a full pipe, until its gate is opened.
type gatedHandler struct {
	slog.Handler
	open chan struct{} // close it to unblock the handler
}

func (h gatedHandler) Handle(ctx context.Context, r slog.Record) error {
	<-h.open
	return h.Handler.Handle(ctx, r)
}

func (h gatedHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return gatedHandler{h.Handler.WithAttrs(attrs), h.open}
}
func (h gatedHandler) WithGroup(name string) slog.Handler {
	return gatedHandler{h.Handler.WithGroup(name), h.open}
}

// newGatedHandler returns a blocked handler and its output, which omits timestamps.
func newGatedHandler() (gatedHandler, *bytes.Buffer) {
	out := new(bytes.Buffer)
	noTime := func(groups []string, a slog.Attr) slog.Attr {
		if len(groups) == 0 && a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}
	return gatedHandler{slog.NewTextHandler(out, &slog.HandlerOptions{ReplaceAttr: noTime}), make(chan struct{})}, out
}

// Records keep their order, attributes and groups. A warning has been written when the call returns, and other records
// after Flush.
func TestLinesInOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, out := newGatedHandler()
		close(v.open)
		q := New(v, nil)
		log := slog.New(q.Handler())
		ctx, cancel := context.WithCancel(t.Context())
		log.Debug("not enabled")
		log.With("a", 1).WithGroup("g").With("b", 2).InfoContext(ctx, "first", "c", 3)
		cancel()
		log.Warn("second")
		const want = "level=INFO msg=first a=1 g.b=2 g.c=3\nlevel=WARN msg=second\n"
		if got := out.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		log.Info("third")
		q.Flush()
		if got := out.String(); got != want+"level=INFO msg=third\n" {
			t.Errorf("after Flush: got %q", got)
		}
	})
}

// A blocked handler briefly delays one warning and nothing else. Excess records are dropped, warnings last, and their
// number is logged when the handler unblocks.
func TestBlockedHandler(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		v, out := newGatedHandler()
		dropped := 0
		q := New(v, func() { dropped++ })
		log := slog.New(q.Handler())
		start := time.Now()
		for i := range 2000 {
			log.Info("info", "i", i)
			if i == 0 {
				synctest.Wait() // the handler has received the first record
			}
		}
		for i := range 100 {
			log.Warn("warn", "i", i)
		}
		q.Flush()
		if took := time.Since(start); took > deliveryTimeout+flushTimeout {
			t.Errorf("logging blocked for %v", took)
		}
		close(v.open)
		q.Flush()
		lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
		var want []string
		for i := range 2000 - dropped {
			want = append(want, fmt.Sprint("level=INFO msg=info i=", i))
		}
		for i := range 100 {
			want = append(want, fmt.Sprint("level=WARN msg=warn i=", i))
		}
		last := len(lines) - 1
		if strings.Join(lines[:last], "\n") != strings.Join(want, "\n") {
			t.Errorf("%d lines, not the first %d and all warnings", last, len(want))
		}
		if dropped != 2000-1-maxQueued/2 || !strings.HasSuffix(lines[last], fmt.Sprint("lines=", dropped)) {
			t.Errorf("%d lines were dropped, and the last line is %q", dropped, lines[last])
		}
		log.Warn("as before")
		if !strings.HasSuffix(out.String(), "msg=\"as before\"\n") {
			t.Error("a warning is not written synchronously after the handler unblocked")
		}
	})
}

// brokenHandler fails in all methods, except for handling the message "good".
type brokenHandler struct {
	slog.Handler // nil
	fail         func()
	handled      *int
}

func (h brokenHandler) Handle(_ context.Context, r slog.Record) error {
	if r.Message != "good" {
		h.fail()
	}
	*h.handled++
	return nil
}

func TestHandlerPanics(t *testing.T) {
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer stderr.Close()
	defer func(original *os.File) { os.Stderr = original }(os.Stderr)
	os.Stderr = stderr
	for _, fail := range []func(){func() { panic("a bug") }, runtime.Goexit} {
		synctest.Test(t, func(t *testing.T) {
			var handled, dropped int
			q := New(brokenHandler{fail: fail, handled: &handled}, func() { dropped++ })
			log := slog.New(q.Handler()).With("a", 1).WithGroup("g")
			log.Warn("bad")
			log.Warn("good")
			q.Flush()
			if handled != 1 || dropped != 1 {
				t.Errorf("%d records were handled and %d dropped", handled, dropped)
			}
		})
	}
	if out, _ := os.ReadFile(stderr.Name()); bytes.Count(out, []byte("the log handler panicked")) != 2 {
		t.Errorf("standard error has %q", out)
	}
}
