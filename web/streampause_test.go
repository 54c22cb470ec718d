package web

import (
	"bufio"
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

// The server keeps an unused producer open until a paused consumer has received the published items.
func TestPublishedItemsWaitForPausedConsumer(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		if !vtime.Active() {
			t.Skip("it waits for minutes")
		}
		const count = 5
		program, gateway := twoNodes(t)
		in := must[*streams.Consumer[int]](t)(streams.Consume[int](program, streams.Named("numbers"), streams.BufferSize(1)))
		c := serve(t, gateway)
		for i := range count {
			c.want(200, "", "POST", "api/streams/numbers", strconv.Itoa(i))
		}
		time.Sleep(handleIdleTimeout + time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := range count {
			if v, err := in.Recv(ctx); err != nil || v != i {
				t.Fatalf("received %v, %v, want %d", v, err, i)
			}
		}
	})
}

// A subscriber that stops reading blocks the producer only once, for the stall timeout. It is disconnected, and gets a gap when it resumes.
func TestPausedSubscriberDoesNotBlockStream(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		if !vtime.Active() {
			t.Skip("it waits for the write timeout, and the buffers of a socket may hold all items")
		}
		program, gateway := twoNodes(t)
		p := must[*streams.Producer[string]](t)(streams.Produce[string](program, streams.Named("s"), streams.BufferSize(1)))
		h := Handler(gateway).(*server)
		c := serveHandler(t, gateway, h)
		first := c.follow("", "streams/s")
		first.expect("ready")
		first.stop()
		conn := c.dial()
		fmt.Fprint(conn, "GET /api/follow?of=streams%2Fs HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if line, err := bufio.NewReaderSize(conn, 16).ReadString('\n'); err != nil || !strings.Contains(line, "200") {
			t.Fatalf("got %q, %v", line, err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), streams.DefaultStallTimeout+2*time.Second)
		defer cancel()
		item := strings.Repeat("x", maxFeedBytes/16)
		for range 24 {
			if err := p.Send(ctx, item); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(h.limits.writeTimeout + 5*time.Second)
		if n := h.subscribers.Load(); n != 0 {
			t.Errorf("%d subscribers are still connected", n)
		}
		c.follow(first.id, "streams/s").expect(`"kind":"gap","lost":`)
	})
}

// A subscriber that keeps reading loses nothing in a burst that is larger than the feed.
func TestSlowSubscriberSetsThePace(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		const count = 64
		program, gateway := twoNodes(t)
		p := must[*streams.Producer[string]](t)(streams.Produce[string](program, streams.Named("s")))
		events := serve(t, gateway).follow("", "streams/s")
		events.expect("ready")
		go func() {
			for i := range count {
				if err := p.Send(t.Context(), fmt.Sprint("item ", i, " ", strings.Repeat("x", maxFeedBytes/16))); err != nil {
					t.Error(err)
				}
			}
		}()
		for i := range count {
			time.Sleep(100 * time.Millisecond)
			if e := events.next(); !strings.Contains(e, fmt.Sprint("item ", i, " ")) {
				t.Fatalf("event %d is %.100s", i, e)
			}
		}
	})
}

// The items that arrived without a subscriber do not delay the next one.
func TestNewSubscriberSkipsUnreadItems(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		p := must[*streams.Producer[string]](t)(streams.Produce[string](program, streams.Named("s")))
		send := func(item string) {
			if err := p.Send(t.Context(), item); err != nil {
				t.Fatal(err)
			}
		}
		c := serve(t, gateway)
		first := c.follow("", "streams/s")
		first.expect("ready")
		first.stop()
		time.Sleep(time.Second)
		for range 8 {
			send(strings.Repeat("x", maxFeedBytes/16))
		}
		time.Sleep(time.Second)
		second := c.follow("", "streams/s")
		second.expect("ready")
		start := time.Now()
		send("next")
		second.expect("next")
		if took := time.Since(start); took >= streams.DefaultStallTimeout/2 {
			t.Errorf("the item took %v", took)
		}
	})
}
