package streams_test

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

type offer struct {
	Symbol string
	Cents  int64
}

func produceJSON(t *testing.T, net *mosaik.Network, name string, opts ...streams.Option) *streams.JSONProducer {
	t.Helper()
	p, err := streams.ProduceJSON(net, name, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func consumeJSON(t *testing.T, net *mosaik.Network, name string, opts ...streams.Option) *streams.Consumer[json.RawMessage] {
	t.Helper()
	c, err := streams.ConsumeJSON(net, name, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func sendJSON(t *testing.T, p *streams.JSONProducer, items ...string) {
	t.Helper()
	for _, v := range items {
		within(t, 30*time.Second, "send "+v, func(ctx context.Context) error { return p.Send(ctx, json.RawMessage(v)) })
	}
}

func expectJSON(t *testing.T, c *streams.Consumer[json.RawMessage], want ...string) {
	t.Helper()
	for _, w := range want {
		within(t, 30*time.Second, "receive "+w, func(ctx context.Context) error {
			got, err := c.Recv(ctx)
			if err == nil && string(got) != w {
				t.Fatalf("received %s, want %s", got, w)
			}
			return err
		})
	}
}

// A node without the Go type can publish to typed consumers and receive from typed producers.
func TestJSONWithoutTypes(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		in := consume[offer](t, net.Node(0), streams.Named("in"))
		p := produceJSON(t, net.Node(1), "in")
		sendJSON(t, p, `{"Symbol":"ETH","Cents":5}`, `{"Cents":6}`)
		expect(t, in, offer{"ETH", 5}, offer{"", 6})

		out := produce[offer](t, net.Node(0), streams.Named("out"))
		c := consumeJSON(t, net.Node(1), "out")
		here := consumeJSON(t, net.Node(0), "out")
		within(t, 30*time.Second, "two consumers", subscribed(out.When(), streams.AtLeast(1)))
		within(t, 30*time.Second, "the consumer", subscribed(c.When()))
		within(t, 30*time.Second, "the local consumer", subscribed(here.When()))
		send(t, out, offer{"ETH", 5})
		expectJSON(t, c, `{"Symbol":"ETH","Cents":5}`)
		expectJSON(t, here, `{"Symbol":"ETH","Cents":5}`)
	})
}

// JSON items go through the program's typed producer and use its settings and keys, regardless of which was created
// first.
func TestJSONUsesTypedProducer(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		first := produceJSON(t, net.Node(0), "s") // starts a fallback producer
		c := consume[offer](t, net.Node(1), streams.Named("s"))
		sendJSON(t, first, `{"Symbol":"BTC","Cents":1}`)
		expect(t, c, offer{"BTC", 1})

		typed := produce[offer](t, net.Node(0), streams.Named("s"), streams.History(5), streams.WithKey(func(q offer) string { return q.Symbol }))
		second := produceJSON(t, net.Node(0), "s")
		sendJSON(t, first, `{"Symbol":"ETH","Cents":2}`)
		sendJSON(t, second, `{"Symbol":"SOL","Cents":3}`)
		send(t, typed, offer{"ETH", 4})
		expect(t, c, offer{"ETH", 2}, offer{"SOL", 3}, offer{"ETH", 4})
		if s := typed.Stats(); s.Items != 3 {
			t.Errorf("%d items went through the producer with the Go type, want 3", s.Items)
		}
		keyed := consume[offer](t, net.Node(1), streams.Named("s"), streams.Keys("ETH"))
		expect(t, keyed, offer{"ETH", 2}, offer{"ETH", 4})

		if err := first.Close(); err != nil { // does not affect the typed producer
			t.Fatal(err)
		}
		send(t, typed, offer{"BTC", 5})
		expect(t, c, offer{"BTC", 5})
		if err := typed.Close(); err != nil { // the next JSON item starts a new fallback producer
			t.Fatal(err)
		}
		sendJSON(t, second, `{"Symbol":"ETH","Cents":6}`)
		expect(t, c, offer{"ETH", 6})
	})
}

// An item that does not match the type fails immediately with the name of the field, even if there is no consumer.
func TestJSONWrongValue(t *testing.T) {
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		produce[offer](t, net.Node(0), streams.Named("s"))
		p := produceJSON(t, net.Node(0), "s")
		for item, want := range map[string]string{
			`{"Symbol":"ETH","Cents":"5"}`: `field Cents must be int64, not "5"`,
			`{"Price":5}`:                  `unknown field "Price"`,
			`{`:                            "not JSON",
			"":                             "not JSON",
			`"` + strings.Repeat("x", streams.MaxItemBytes) + `"`: "not",
		} {
			err := p.Send(t.Context(), json.RawMessage(item))
			if !errors.Is(err, streams.ErrEncode) || !strings.Contains(err.Error(), want) {
				t.Errorf("%.30s: %v, want %q", item, err, want)
			}
		}
		if err := p.Send(t.Context(), json.RawMessage(`{"Symbol":"`+strings.Repeat("x", streams.MaxItemBytes)+`"}`)); !errors.Is(err, streams.ErrTooLarge) {
			t.Errorf("oversized item: %v", err)
		}
	})
}

// The items are arbitrary JSON values until a program declares their type.
func TestJSONWithoutAnyType(t *testing.T) {
	simulate(t, nodes(3), func(t *testing.T, net *testnet.Sim) {
		c := consumeJSON(t, net.Node(0), "s")
		p := produceJSON(t, net.Node(1), "s")
		if s := p.Status(); s.Online || !strings.Contains(s.Reason, "no program has declared the item type") {
			t.Errorf("before the type is known: %v", s)
		}
		sendJSON(t, p, `{"a": [1]}`, `"x"`)
		expectJSON(t, c, `{"a": [1]}`, `"x"`)

		typed := consume[offer](t, net.Node(2), streams.Named("s"))
		within(t, 30*time.Second, "a consumer with a type", subscribed(typed.When()))
		within(t, 30*time.Second, "both consumers", subscribed(p.When(), streams.AtLeast(2)))
		sendJSON(t, p, `{"Symbol":"ETH","Cents":5}`)
		expect(t, typed, offer{"ETH", 5})
		expectJSON(t, c, `{"Symbol":"ETH","Cents":5}`)
	})
}

// Unresponsive producers do not delay the discovery of the item type.
func TestJSONIgnoresUnresponsiveProducers(t *testing.T) {
	const silent = 8
	simulate(t, nodes(silent+2), func(t *testing.T, net *testnet.Sim) {
		for i := range silent + 1 {
			produce[offer](t, net.Node(i), streams.Named("s"))
		}
		time.Sleep(5 * time.Second) // let the catalogs converge
		for i := range silent {
			net.Pause(i)
		}
		p := produceJSON(t, net.Node(silent+1), "s")
		consume[offer](t, net.Node(silent), streams.Named("s"))
		within(t, 1500*time.Millisecond, "send", func(ctx context.Context) error {
			return p.Send(ctx, json.RawMessage(`{"Symbol":"ETH","Cents":5}`))
		})
		for i := range silent {
			net.Resume(i)
		}
	})
}

// SendText accepts text without JSON quotes.
func TestJSONText(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		text := func(p *streams.JSONProducer, items ...string) {
			t.Helper()
			for _, v := range items {
				within(t, 30*time.Second, "send "+v, func(ctx context.Context) error { return p.SendText(ctx, v) })
			}
		}
		words := consume[string](t, net.Node(0), streams.Named("strings"))
		text(produceJSON(t, net.Node(1), "strings"), "a b", `"quoted"`, "", "{")
		expect(t, words, "a b", `"quoted"`, "", "{")

		times := consume[time.Time](t, net.Node(0), streams.Named("times"))
		text(produceJSON(t, net.Node(1), "times"), "2026-01-02T03:04:05Z", `"2026-01-02T03:04:05Z"`)
		at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
		expect(t, times, at, at)

		raw := consume[[]byte](t, net.Node(0), streams.Named("bytes"))
		text(produceJSON(t, net.Node(1), "bytes"), "{x", `"aGk="`, "[1,2]")
		for _, want := range []string{"{x", "hi", "\x01\x02"} {
			if v, err := raw.Recv(t.Context()); err != nil || string(v) != want {
				t.Errorf("received %q, %v, want %q", v, err, want)
			}
		}

		lines := consumeJSON(t, net.Node(0), "lines")
		p := produceJSON(t, net.Node(1), "lines", streams.WithCodec(codec.Must(codec.JSON("postcard/1", "string"))))
		text(p, "1", "{")
		expectJSON(t, lines, `"1"`, `"{"`)

		values := consumeJSON(t, net.Node(0), "values")
		p = produceJSON(t, net.Node(1), "values")
		text(p, "1", "one", "\ufeff[1]")
		expectJSON(t, values, "1", `"one"`, "[1]")
		if err := p.SendText(t.Context(), `{"a":1`); !errors.Is(err, streams.ErrEncode) {
			t.Errorf("malformed object: %v", err)
		}
	})
}

// A JSON consumer is notified of gaps, and the status reports why no items flow.
func TestJSONReportsGapsAndRefusals(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		var gaps []streams.Gap
		p := produce[offer](t, net.Node(0), streams.Named("s"), streams.OnLag(streams.DropNewest), streams.BufferSize(2))
		c := consumeJSON(t, net.Node(1), "s", streams.BufferSize(2), streams.OnGap(func(g streams.Gap) { gaps = append(gaps, g) }))
		for i := range 20 {
			send(t, p, offer{"ETH", int64(i)})
			synctest.Wait()
		}
		for len(gaps) == 0 {
			if _, err := c.Recv(t.Context()); err != nil {
				t.Fatal(err)
			}
			if len(gaps) == 0 {
				time.Sleep(time.Second)
				p.TrySend(offer{"ETH", 100})
			}
		}
		if gaps[0].Cause != streams.Lagged || gaps[0].Lost == 0 {
			t.Errorf("missed %+v", gaps)
		}

		produce[offer](t, net.Node(0), streams.Named("closed"), streams.Require(tagged("friend")))
		refused := consumeJSON(t, net.Node(1), "closed")
		alone := produceJSON(t, net.Node(1), "alone")
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if s := refused.Status(); !refusedWith(s.Refused, streams.NotAllowed) {
			t.Errorf("a consumer that is not allowed:\n%v", s)
		}
		if s := alone.Status(); s.Online || s.Reason == "" {
			t.Errorf("a producer without consumers:\n%v", s)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := alone.Send(ctx, json.RawMessage("1")); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("send without consumers: %v", err)
		}
	})
}

// Closing a handle or the network unblocks all waiting calls.
func TestJSONClose(t *testing.T) {
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		p, q := produceJSON(t, net.Node(0), "s"), produceJSON(t, net.Node(0), "s")
		done := make(chan error)
		for _, wait := range []func() error{
			func() error { return p.Send(t.Context(), json.RawMessage("1")) },
			func() error { return p.When().Online(t.Context()) },
			func() error { return q.Send(t.Context(), json.RawMessage("1")) },
		} {
			go func() { done <- wait() }()
		}
		synctest.Wait()
		p.Close()
		for range 2 {
			if err := <-done; !isClosed(err) {
				t.Errorf("after Close: %v", err)
			}
		}
		net.Node(0).Close()
		if err := <-done; !isClosed(err) {
			t.Errorf("after the network was closed: %v", err)
		}
		if err := q.Send(t.Context(), json.RawMessage("1")); !isClosed(err) {
			t.Errorf("after the network was closed: %v", err)
		}
		q.Close()
		if _, err := streams.ProduceJSON(net.Node(0), "s"); !isClosed(err) {
			t.Errorf("produce on a closed network: %v", err)
		}
	})
}
