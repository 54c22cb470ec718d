package engine

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// recorder is a port that records the frames sent to the caller.
type recorder struct{ frames []wire.Frame }

func (*recorder) full() bool   { return false }
func (*recorder) forget(*Call) {}

func (r *recorder) send(_ context.Context, f wire.Frame, message []byte) (*remainder, error) {
	f.Body = message
	r.frames = append(r.frames, f)
	return nil, nil
}

// newTestHandler returns a handler without a network. It runs one call at a time and queues one more.
func newTestHandler(serve func(context.Context, *Call) ([]byte, *wire.Failure)) *Handler {
	return &Handler{
		svc:      &Service{log: slog.New(slog.DiscardHandler), idle: make(chan struct{}, 1)},
		cfg:      HandlerConfig{Serve: serve},
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{}),
		limiter:  limiter{maxRunning: 1, maxWaiting: 1}, running: make(map[*Call]struct{}), idle: make(chan struct{}),
		releaseValidators: func() {},
	}
}

// newCall dispatches a new call to the handler.
func (h *Handler) newCall(caller byte) (*Call, *recorder) {
	r := new(recorder)
	c := &Call{port: r, caller: id.PeerID{caller}, handler: h, number: 4}
	c.initContext(0)
	h.dispatch(c)
	return c, r
}

// However a function exits, its caller gets exactly one response and the next call can run.
func TestEveryCallGetsOneResponse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what  string
		serve func(context.Context, *Call) ([]byte, *wire.Failure)
		want  wire.Frame
	}{
		{"it returns a response", func(context.Context, *Call) ([]byte, *wire.Failure) { return []byte("yes"), nil },
			wire.Frame{Kind: wire.KindReply, Body: []byte("yes")}},
		{"it completes a stream", func(context.Context, *Call) ([]byte, *wire.Failure) { return nil, nil }, wire.Frame{Kind: wire.KindEnd}},
		{"it fails", func(context.Context, *Call) ([]byte, *wire.Failure) {
			return []byte("half"), &wire.Failure{Code: 5, Text: "no"}
		},
			wire.Frame{Kind: wire.KindFail, Code: 5, Text: "no"}},
		{"it panics", func(context.Context, *Call) ([]byte, *wire.Failure) { panic("oh") },
			wire.Frame{Kind: wire.KindFail, Code: codeInternal, Text: "the function panicked"}},
		{"it calls runtime.Goexit", func(context.Context, *Call) ([]byte, *wire.Failure) { runtime.Goexit(); return nil, nil },
			wire.Frame{Kind: wire.KindFail, Failure: goexitFailure}},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := newTestHandler(c.serve)
			for range 2 {
				call, caller := h.newCall(1)
				synctest.Wait()
				c.want.Call = 4
				if len(caller.frames) != 1 || !reflect.DeepEqual(caller.frames[0], c.want) {
					t.Errorf("%s: the caller received %+v, want %+v", c.what, caller.frames, c.want)
				}
				if call.ctx.Err() == nil || h.limiter.running != 0 {
					t.Errorf("%s: the call has not completed", c.what)
				}
			}
		})
	}
}

// Calls beyond the concurrency limit are queued or rejected, and Close waits for the running calls.
func TestHandlerQueuesRejectsAndCloses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		h := newTestHandler(func(ctx context.Context, _ *Call) ([]byte, *wire.Failure) {
			select {
			case <-finish:
				return []byte("done"), nil
			case <-ctx.Done():
				return nil, &wire.Failure{Code: codeCanceled}
			}
		})
		state := func(what string, caller *recorder, kind wire.Kind, code link.Code) {
			t.Helper()
			synctest.Wait()
			switch {
			case kind == 0 && len(caller.frames) == 0:
			case len(caller.frames) != 1 || caller.frames[0].Kind != kind || caller.frames[0].Code != uint64(code):
				t.Errorf("%s: the caller received %+v", what, caller.frames)
			}
		}
		_, first := h.newCall(1)
		_, second := h.newCall(2)
		_, third := h.newCall(3)
		state("the first runs", first, 0, 0)
		state("the second is queued", second, 0, 0)
		state("there is no room for the third", third, wire.KindFail, link.CodeOverloaded)
		if load := h.load(); load != 200 {
			t.Errorf("the load is %d %%", load)
		}
		finish <- struct{}{}
		state("the first is done", first, wire.KindReply, 0)
		state("the second runs", second, 0, 0)
		_, fourth := h.newCall(4)
		closed := make(chan bool)
		ctx, late := context.WithCancelCause(t.Context())
		go func() { closed <- h.Close(ctx) }()
		state("Close rejects queued calls", fourth, wire.KindFail, link.CodeShutdown)
		_, fifth := h.newCall(5)
		state("no call starts after Close", fifth, wire.KindFail, link.CodeShutdown)
		state("running calls continue", second, 0, 0)
		late(errors.New("close timeout"))
		<-closed
		state("running calls are canceled at the timeout", second, wire.KindFail, codeCanceled)
	})
}

// A stream blocks when a window of items is unconsumed, and resumes when credit arrives.
func TestStreamBlocksOnFullWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sent := 0
		h := newTestHandler(func(_ context.Context, c *Call) ([]byte, *wire.Failure) {
			for sent < 2*streamWindow/1000 && c.Send(make([]byte, 1000)) == nil {
				sent++
			}
			return nil, &wire.Failure{Code: codeCanceled}
		})
		c, _ := h.newCall(1)
		synctest.Wait()
		size := int(itemSize(make([]byte, 1000)))
		if most := streamWindow/size + 1; sent != most {
			t.Errorf("%d items were sent to a caller that consumes none, want %d", sent, most)
		}
		before := sent
		c.credit.raise(uint64(10 * size))
		synctest.Wait()
		if sent != before+10 {
			t.Errorf("%d more items after the caller consumed 10", sent-before)
		}
		c.cancel()
		synctest.Wait()
		if h.limiter.running != 0 {
			t.Error("the stream is still running after its call was canceled")
		}
	})
}
