package functions_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// framed returns the frames in wire format, with length prefixes.
func framed(frames ...wire.Frame) (out []byte) {
	for _, f := range frames {
		body := f.Append(nil)
		out = binary.BigEndian.AppendUint32(out, uint32(len(body)))
		out = append(out, body...)
	}
	return out
}

// openLink opens a raw link to a node, and sends the preface and the frames.
func openLink(t *testing.T, from, to *mosaik.Network, frames ...wire.Frame) transport.Stream {
	t.Helper()
	s, err := node.Of(from).Host.Open(t.Context(), to.ID(), wire.Protocol)
	if err != nil {
		t.Fatal(err)
	}
	write(t, s, append([]wire.Frame{{Kind: wire.KindPreface, Network: from.NetworkID()}}, frames...)...)
	return s
}

func write(t *testing.T, s transport.Stream, frames ...wire.Frame) {
	t.Helper()
	if _, err := s.Write(framed(frames...)); err != nil {
		t.Fatal(err)
	}
}

// closeCode reads until the peer closes the stream, and returns the close code.
func closeCode(t *testing.T, s transport.Stream) link.Code {
	t.Helper()
	defer s.Abort(link.CodeCancelled)
	s.SetReadDeadline(time.Now().Add(time.Minute))
	_, err := io.Copy(io.Discard, s)
	if err == nil {
		return link.CodeSuccess
	}
	return link.CodeOf(err)
}

// nextFrame returns the next frame that is not a ping.
func nextFrame(t *testing.T, r *link.Reader) wire.Frame {
	t.Helper()
	for {
		body, err := r.Next()
		if err != nil {
			t.Fatal(err)
		}
		var f wire.Frame
		if err := f.Decode(body); err != nil {
			t.Fatal(err)
		}
		if f.Kind != wire.KindPing {
			return f
		}
	}
}

// binding returns the bind frame for a function that takes and returns a string.
func binding(number uint64, name string) wire.Frame {
	c := codec.Must(codec.For[string]())
	text := c.Name() + " " + codec.Description(c)
	return wire.Frame{Kind: wire.KindBind, Binding: number, Function: id.ID{}.Derive([]byte("mosaik function"), []byte(name)), Request: text, Response: text}
}

// request returns a call frame that contains a complete string.
func request(call uint64, text string) wire.Frame {
	body, err := codec.Must(codec.For[string]()).Append(nil, &text)
	if err != nil {
		panic(err)
	}
	return wire.Frame{Kind: wire.KindCall, Call: call, Binding: 1, Size: uint64(len(body)), Body: body}
}

// A handler's node closes a link that violates the protocol with the right code, and keeps serving other callers.
func TestHostileCaller(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		h := serve(t, net.Node(0), "f", echo)
		part := wire.Frame{Kind: wire.KindPart, Call: 1, Body: []byte("x")}
		partial := wire.Frame{Kind: wire.KindCall, Call: 1, Binding: 1, Size: 10, Body: []byte("x")}
		for what, frames := range map[string][]wire.Frame{
			"two prefaces":             {{Kind: wire.KindPreface, Network: net.Node(0).NetworkID()}},
			"a duplicate binding":      {binding(1, "f"), binding(1, "f")},
			"a call without a binding": {request(1, "x")},
			"a duplicate call":         {binding(1, "f"), partial, partial},
			"more than was announced":  {binding(1, "f"), partial, {Kind: wire.KindPart, Call: 1, Body: make([]byte, 10)}},
			"an empty part":            {binding(1, "f"), partial, {Kind: wire.KindPart, Call: 1}},
			"a handler's frame":        {{Kind: wire.KindReply, Call: 1}},
			"an oversized message":     {binding(1, "f"), {Kind: wire.KindCall, Call: 1, Binding: 1, Size: wire.MaxMessage + 1}},
		} {
			if code := closeCode(t, openLink(t, net.Node(2), net.Node(0), frames...)); code != link.CodeProtocolViolation {
				t.Errorf("%s: closed with %v", what, code)
			}
		}
		if code := closeCode(t, openLink(t, net.Node(2), net.Node(0))); code != link.CodeTimeout {
			t.Errorf("silence: closed with %v", code)
		}

		// Frames for unknown calls are ignored. Thousands of bindings are allowed, unless their types are large.
		s := openLink(t, net.Node(2), net.Node(0), part, wire.Frame{Kind: wire.KindCredit, Call: 7, Size: 1 << 63}, wire.Frame{Kind: wire.KindCancel, Call: 7}, binding(1, "f"))
		r := link.NewReader(s, wire.MaxFrame)
		for n := range uint64(5000) {
			write(t, s, binding(n+2, fmt.Sprint("other ", n)))
		}
		write(t, s, request(1, "x"))
		if f := nextFrame(t, r); f.Kind != wire.KindReply || f.Call != 1 {
			t.Errorf("the response is %+v", f)
		}
		large := binding(0, "f")
		large.Request = strings.Repeat("x", 64<<10)
		for n := range uint64(200) {
			large.Binding = 10_000 + n
			if _, err := s.Write(framed(large)); err != nil {
				break
			}
		}
		if code := closeCode(t, s); code != link.CodeProtocolViolation {
			t.Errorf("too many types: closed with %v", code)
		}
		if _, err := caller[string, string](t, net.Node(1), "f").Call(t.Context(), "x"); err != nil || h.Stats().Running != 0 {
			t.Errorf("another caller: %v", err)
		}
	})
}

// Removing a binding frees its share of the limit.
func TestBindingsAreRemoved(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echo)
		s := openLink(t, net.Node(1), net.Node(0))
		defer s.Abort(link.CodeCancelled)
		large := binding(0, "f")
		large.Request = strings.Repeat("x", 64<<10)
		for n := range uint64(200) {
			large.Binding = 10 + n
			write(t, s, large, wire.Frame{Kind: wire.KindUnbind, Binding: large.Binding})
		}
		write(t, s, binding(1, "f"), request(1, "x"))
		if f := nextFrame(t, link.NewReader(s, wire.MaxFrame)); f.Kind != wire.KindReply {
			t.Errorf("the response is %+v", f)
		}
	})
}

// An incomplete request uses no memory for bytes that were only announced, and is discarded when it times out.
func TestIncompleteRequestsExpire(t *testing.T) {
	simulatedSerial(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echo)
		before := heap()
		s := openLink(t, net.Node(1), net.Node(0), binding(1, "f"))
		r := link.NewReader(s, wire.MaxFrame)
		partial := func(call uint64) wire.Frame {
			return wire.Frame{Kind: wire.KindCall, Call: call, Binding: 1, Timeout: 3e6, Size: wire.MaxMessage, Body: []byte("x")}
		}
		const many = 2000
		refused := 0
		for n := range uint64(many) {
			write(t, s, partial(n+1))
		}
		write(t, s, request(many+1, "x"))
		for f := nextFrame(t, r); f.Kind != wire.KindReply && f.Call != many+1; f = nextFrame(t, r) {
			if f.Kind != wire.KindFail || f.Outcome != wire.Busy {
				t.Fatalf("got %+v", f)
			}
			refused++
		}
		if refused < many-100 {
			t.Errorf("%d of %d requests of 4 MiB were rejected", refused, many)
		}
		if grown := heap() - before; grown > 16<<20 {
			t.Errorf("the heap has grown by %d MiB", grown>>20)
		}
		time.Sleep(4 * time.Second)
		write(t, s, partial(many+2), wire.Frame{Kind: wire.KindCancel, Call: many + 2}, request(many+3, "x"))
		if f := nextFrame(t, r); f.Kind != wire.KindReply || f.Call != many+3 {
			t.Errorf("after the timeout: %+v", f)
		}
		s.Abort(link.CodeCancelled)
	})
}

// heap returns the size of the live heap.
func heap() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// If a caller does not read its responses, its calls are rejected once 64 MiB are unsent. It holds no concurrency slot,
// and its link is closed.
func TestCallerThatDoesNotRead(t *testing.T) {
	simulatedSerial(t, 3, func(t *testing.T, net *testnet.Sim) {
		answer := strings.Repeat("x", 1<<20)
		h := serve(t, net.Node(0), "f", func(context.Context, string) (string, error) { return answer, nil }, functions.Concurrency(8))
		before := heap()
		s := openLink(t, net.Node(1), net.Node(0), binding(1, "f"))
		for n := range uint64(1000) {
			write(t, s, request(n+1, "x"))
		}
		time.Sleep(time.Second)
		st := h.Stats()
		if st.Running+st.Waiting != 0 || st.Served > 100 {
			t.Errorf("the handler's stats are %+v", st)
		}
		if grown := heap() - before; grown > 150<<20 {
			t.Errorf("the heap has grown by %d MiB", grown>>20)
		}
		if _, err := call(t, time.Second, caller[string, string](t, net.Node(2), "f"), "x"); err != nil {
			t.Errorf("another caller: %v", err)
		}
		time.Sleep(20 * time.Second)
		if _, err := s.Write(framed(wire.Frame{Kind: wire.KindPing})); err == nil {
			t.Error("the link is still open")
		}
		s.Abort(link.CodeCancelled)
		h.Close()
	})
}

// Items that are canceled while they wait for a slow caller stop counting as unsent, so the caller's next calls are
// served.
func TestCanceledItemsAreNotCountedAsUnsent(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulatedSerial(t, 2, func(t *testing.T, net *testnet.Sim) {
		release, item := make(chan struct{}), strings.Repeat("x", 1<<20)
		h, err := functions.ServeStream(net.Node(0), "f", func(_ context.Context, _ string, send func(string) error) error {
			<-release
			return send(item)
		})
		if err != nil {
			t.Fatal(err)
		}
		serve(t, net.Node(0), "echo", echo)
		c := caller[string, string](t, net.Node(1), "f")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		var work sync.WaitGroup
		for range 150 {
			work.Go(func() {
				for range c.CallStream(ctx, "") {
				}
			})
		}
		net.WaitFor("all calls run", func() bool { return h.Stats().Running == 150 })
		net.Pause(1)
		close(release)
		net.WaitFor("the items are canceled", func() bool { return h.Stats().Running == 0 })
		net.Resume(1)
		work.Wait()
		if _, err := call(t, 5*time.Second, caller[string, string](t, net.Node(1), "echo"), "x"); err != nil {
			t.Error(err)
		}
	})
}

// A caller's node closes a link on which the handler violates the protocol, and each call gets exactly one outcome.
func TestHostileHandler(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		bad := net.Node(0)
		serve(t, bad, "f", echo)
		reply := wire.Frame{Kind: wire.KindReply, Call: 1, Size: 2, Body: []byte("\x01x")}
		var mu sync.Mutex
		var answer []wire.Frame
		ended := make(chan error, 1)
		node.Of(bad).Host.Handle(wire.Protocol, func(s transport.Stream) {
			defer s.Abort(link.CodeCancelled)
			r := link.NewReader(s, wire.MaxFrame)
			for range 3 { // preface, binding and call
				if _, err := r.Next(); err != nil {
					return
				}
			}
			mu.Lock()
			s.Write(framed(answer...))
			mu.Unlock()
			s.SetReadDeadline(time.Now().Add(time.Second))
			_, err := r.Next()
			ended <- err
		})
		for _, c := range []struct {
			what   string
			frames []wire.Frame
			code   link.Code // zero if the link stays open
			ok     bool
		}{
			{"unsolicited replies", []wire.Frame{{Kind: wire.KindReply, Call: 9}, {Kind: wire.KindItem, Call: 0}, {Kind: wire.KindPart, Call: 9, Body: []byte("x")}, {Kind: wire.KindBound, Binding: 77}, reply}, 0, true},
			{"several responses", []wire.Frame{reply, reply, {Kind: wire.KindEnd, Call: 1}, {Kind: wire.KindFail, Call: 1}}, 0, true},
			{"a caller's frame", []wire.Frame{{Kind: wire.KindCancel, Call: 1}}, link.CodeProtocolViolation, false},
			{"an item for a unary call", []wire.Frame{{Kind: wire.KindItem, Call: 1}}, link.CodeProtocolViolation, false},
			{"a part without a message", []wire.Frame{{Kind: wire.KindPart, Call: 1, Body: []byte("x")}}, link.CodeProtocolViolation, false},
			{"a response inside another", []wire.Frame{{Kind: wire.KindReply, Call: 1, Size: 9}, reply}, link.CodeProtocolViolation, false},
			{"a response of another type", []wire.Frame{{Kind: wire.KindBound, Binding: 1, Response: "\xff nothing"}, reply}, 0, false},
			{"a malformed response", []wire.Frame{{Kind: wire.KindReply, Call: 1, Size: 1, Body: []byte("\xff")}}, 0, false},
		} {
			mu.Lock()
			answer = c.frames
			mu.Unlock()
			f := caller[string, string](t, net.Node(1), "f")
			got, err := call(t, 30*time.Second, f, "x")
			if own, found := errors.AsType[*functions.Error](err); c.ok != (err == nil && got == "x") || !c.ok && !errors.Is(err, functions.ErrOutcomeUnknown) && (!found || own.Code != functions.Internal) {
				t.Errorf("%s: %q, %v", c.what, got, err)
			}
			if err := <-ended; c.code != 0 && link.CodeOf(err) != c.code || c.code == 0 && link.CodeOf(err) != link.CodeTimeout {
				t.Errorf("%s: the link was closed with %v", c.what, err)
			}
			time.Sleep(time.Minute) // let the link's backoff expire
		}
	})
}

// CallJSON retries if a handler fails to report the types of the function.
func TestCallJSONRetriesTypeRequest(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echo)
		asked := 0
		node.Of(net.Node(0)).Host.Handle(wire.TypesProtocol, func(s transport.Stream) {
			asked++
			if asked < 3 {
				s.Abort(link.CodeOverloaded)
				return
			}
			types := binding(0, "f")
			s.Write(types.Append(nil))
			s.Close()
		})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for answer, err := range functions.CallJSON(ctx, net.Node(1), "f", "x") {
			if answer != `"x"` || err != nil {
				t.Errorf("got %s, %v", answer, err)
			}
		}
		if asked != 3 {
			t.Errorf("the types were requested %d times", asked)
		}
	})
}

// Callers with the same types share a binding, so creating a caller for each call does not exhaust the link's bindings.
func TestCallersShareBinding(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		serve(t, net.Node(0), "f", echo)
		bindings := 0
		node.Of(net.Node(0)).Host.Handle(wire.Protocol, func(s transport.Stream) {
			defer s.Abort(link.CodeCancelled)
			r := link.NewReader(s, wire.MaxFrame)
			for {
				body, err := r.Next()
				if err != nil {
					return
				}
				var f wire.Frame
				f.Decode(body)
				if f.Kind == wire.KindBind {
					bindings++
				} else if f.Kind == wire.KindCall {
					s.Write(framed(wire.Frame{Kind: wire.KindReply, Call: f.Call, Size: f.Size, Body: f.Body}))
				}
			}
		})
		for range 50 {
			c := caller[string, string](t, net.Node(1), "f")
			if _, err := c.Call(t.Context(), "x"); err != nil {
				t.Fatal(err)
			}
			c.Close()
		}
		net.Close(1)
		synctest.Wait()
		if bindings != 1 {
			t.Errorf("50 callers created %d bindings", bindings)
		}
	})
}

// Ten thousand calls are in flight between two nodes; some are queued at the handler and some wait at the caller. They
// use little memory, and all succeed.
func TestTenThousandCalls(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulatedSerial(t, 2, func(t *testing.T, net *testnet.Sim) {
		release := make(chan struct{})
		h := serve(t, net.Node(0), "f", func(ctx context.Context, s string) (string, error) {
			select {
			case <-release:
			case <-ctx.Done():
			}
			return s, ctx.Err()
		}, functions.Concurrency(4000), functions.Queue(4000))
		c := caller[string, string](t, net.Node(1), "f")
		available(t, c, 1)
		before := heap()
		var work sync.WaitGroup
		for range 10_000 {
			work.Go(func() {
				if _, err := c.Call(t.Context(), "x"); err != nil {
					t.Error(err)
				}
			})
		}
		net.WaitFor("the handler is full", func() bool { st := h.Stats(); return st.Running == 4000 && st.Waiting == 4000 })
		if grown := heap() - before; grown > 100<<20 {
			t.Errorf("the heap has grown by %d MiB", grown>>20)
		}
		close(release)
		work.Wait()
		if n := h.Stats().Served; n != 10_000 {
			t.Errorf("%d calls were served", n)
		}
	})
}
