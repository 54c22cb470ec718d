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
	"github.com/mosaik-go/mosaik/internal/link"
)

// recorder is the port of a caller that keeps what it is sent.
type recorder struct{ frames []wire.Frame }

func (*recorder) full() bool   { return false }
func (*recorder) forget(*Call) {}

func (r *recorder) send(_ context.Context, f wire.Frame, message []byte) (*remainder, error) {
	f.Body = message
	r.frames = append(r.frames, f)
	return nil, nil
}

// alone returns a handler of a node without a network. One call runs at a time, and one waits.
func alone(serve func(context.Context, *Call) ([]byte, *wire.Failure)) *Handler {
	return &Handler{
		svc:  &Service{log: slog.New(slog.DiscardHandler), quiet: make(chan struct{}, 1)},
		cfg:  HandlerConfig{Serve: serve},
		took: prometheus.NewHistogram(prometheus.HistogramOpts{}),
		gate: gate{most: 1, waits: 1}, live: make(map[*Call]struct{}), idle: make(chan struct{}),
		releaseValidators: func() {},
	}
}

// arrive has a call arrive at the handler.
func (h *Handler) arrive(caller byte) (*Call, *recorder) {
	r := new(recorder)
	c := &Call{port: r, caller: id.PeerID{caller}, handler: h, number: 4}
	c.open(0)
	h.begin(c)
	return c, r
}

// Whatever a function does, its caller gets one answer, and the next call can run.
func TestAnswers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what  string
		serve func(context.Context, *Call) ([]byte, *wire.Failure)
		want  wire.Frame
	}{
		{"it answers", func(context.Context, *Call) ([]byte, *wire.Failure) { return []byte("yes"), nil },
			wire.Frame{Kind: wire.KindReply, Body: []byte("yes")}},
		{"it ends a stream", func(context.Context, *Call) ([]byte, *wire.Failure) { return nil, nil }, wire.Frame{Kind: wire.KindEnd}},
		{"it fails", func(context.Context, *Call) ([]byte, *wire.Failure) {
			return []byte("half"), &wire.Failure{Code: 5, Text: "no"}
		},
			wire.Frame{Kind: wire.KindFail, Failure: wire.Failure{Code: 5, Text: "no"}}},
		{"it panics", func(context.Context, *Call) ([]byte, *wire.Failure) { panic("oh") },
			wire.Frame{Kind: wire.KindFail, Failure: wire.Failure{Code: codeInternal, Text: "the function has panicked"}}},
		{"it ends its goroutine", func(context.Context, *Call) ([]byte, *wire.Failure) { runtime.Goexit(); return nil, nil },
			wire.Frame{Kind: wire.KindFail, Failure: ended}},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := alone(c.serve)
			for range 2 {
				call, caller := h.arrive(1)
				synctest.Wait()
				c.want.Call = 4
				if len(caller.frames) != 1 || !reflect.DeepEqual(caller.frames[0], c.want) {
					t.Errorf("%s: the caller gets %+v, want %+v", c.what, caller.frames, c.want)
				}
				if call.ctx.Err() == nil || h.gate.running != 0 {
					t.Errorf("%s: the call has not ended", c.what)
				}
			}
		})
	}
}

// Calls run in the limits of the handler. The others wait or are told to go elsewhere, and Close waits for those that run.
func TestHandlerIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		finish := make(chan struct{})
		h := alone(func(ctx context.Context, _ *Call) ([]byte, *wire.Failure) {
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
				t.Errorf("%s: the caller has got %+v", what, caller.frames)
			}
		}
		_, first := h.arrive(1)
		_, second := h.arrive(2)
		_, third := h.arrive(3)
		state("the first runs", first, 0, 0)
		state("the second waits", second, 0, 0)
		state("there is no room for the third", third, wire.KindFail, link.CodeOverloaded)
		if load := h.load(); load != 200 {
			t.Errorf("a load of %d %%", load)
		}
		finish <- struct{}{}
		state("the first is done", first, wire.KindReply, 0)
		state("the second runs", second, 0, 0)
		_, fourth := h.arrive(4)
		closed := make(chan bool)
		ctx, late := context.WithCancelCause(t.Context())
		go func() { closed <- h.Close(ctx) }()
		state("what waits is told at Close", fourth, wire.KindFail, link.CodeShutdown)
		_, fifth := h.arrive(5)
		state("nothing begins after Close", fifth, wire.KindFail, link.CodeShutdown)
		state("running calls continue", second, 0, 0)
		late(errors.New("no more time"))
		<-closed
		state("until there is no more time", second, wire.KindFail, codeCanceled)
	})
}

// A stream stops when its caller has not consumed a window of items, and continues when it has.
func TestWindow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		sent := 0
		h := alone(func(_ context.Context, c *Call) ([]byte, *wire.Failure) {
			for sent < 2*window/1000 && c.Send(make([]byte, 1000)) == nil {
				sent++
			}
			return nil, &wire.Failure{Code: codeCanceled}
		})
		c, _ := h.arrive(1)
		synctest.Wait()
		size := int(itemSize(make([]byte, 1000)))
		if most := window/size + 1; sent != most {
			t.Errorf("%d items are sent to a caller that takes none, want %d", sent, most)
		}
		before := sent
		c.credit.raise(uint64(10 * size))
		synctest.Wait()
		if sent != before+10 {
			t.Errorf("%d more items after the caller took 10", sent-before)
		}
		c.cancel()
		synctest.Wait()
		if h.gate.running != 0 {
			t.Error("the stream does not end with its call")
		}
	})
}
