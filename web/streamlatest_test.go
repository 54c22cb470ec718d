package web

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/bridge/streamkey"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/streams"
)

func TestSubscribeToLatestItems(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		p := must[*streams.Producer[string]](t)(streams.Produce[string](program, streams.Named("prices"),
			streams.OnLag(streams.KeepLatest), streams.WithKey(func(s string) string { return s[:1] })))
		send := func(item string) {
			t.Helper()
			if err := p.Send(t.Context(), item); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Millisecond)
		}
		c := serve(t, gateway)
		slow := c.follow("", "streams/prices")
		const updates = 500
		for i := range updates {
			send(fmt.Sprint("a", i))
		}
		send("b0")
		events := 0
		for !strings.Contains(slow.next(), `"b0"`) {
			events++
		}
		if vtime.Active() && events > updates/2 { // A real socket buffers all updates.
			t.Errorf("a stalled subscriber received %d of %d updates", events, updates)
		}
		late, resumed := c.follow("", "streams/prices"), c.follow(slow.id, "streams/prices")
		late.expect("ready", `"a499"`, `"b0"`)
		resumed.expect(`"a499"`, `"b0"`)
		send("b1")
		late.expect(`"b1"`)
	})
}

func TestPublishBeyondKeyLimit(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1).Node(0)
		p := must[*streams.Producer[int]](t)(streams.Produce[int](net, streams.Named("numbers"),
			streams.OnLag(streams.KeepLatest), streams.WithKey(strconv.Itoa), streams.OnlineWhen(streams.AtLeast(0))))
		for i := range streams.MaxLatestKeys {
			if err := p.Send(t.Context(), i); err != nil {
				t.Fatal(err)
			}
		}
		c := serve(t, net)
		c.want(507, "65536 keys", "POST", "api/streams/numbers", "-1")
		c.want(200, "", "POST", "api/streams/numbers", "1")
	})
}

func TestLaterSubscriberSkipsForgottenKeys(t *testing.T) {
	t.Parallel()
	for name, local := range map[string]bool{"local": true, "remote": false} {
		t.Run(name, func(t *testing.T) {
			vtime.Run(t, func(t *testing.T) {
				program, gateway := twoNodes(t)
				if local {
					program = gateway
				}
				p := must[*streams.Producer[string]](t)(streams.Produce[string](program, streams.Named("orders"),
					streams.OnLag(streams.KeepLatest), streams.WithKey(func(s string) string { return s[:1] })))
				send := func(item string) {
					t.Helper()
					if err := p.Send(t.Context(), item); err != nil {
						t.Fatal(err)
					}
				}
				c := serve(t, gateway)
				current := c.follow("", "streams/orders")
				send("a1")
				for !strings.Contains(current.next(), `"a1"`) {
				}
				p.Forget("a")
				send("b1")
				p.Forget("b")
				for !strings.Contains(current.next(), `"b1"`) {
				}
				send("c1")
				current.expect(`"slot":3}`)
				p.Forget("c")
				send("c2")
				current.expect(`"slot":3}`)
				c.follow("", "streams/orders").expect("ready", `"c2"`)
			})
		})
	}
}

func TestForgottenKeysAreEvictedFirst(t *testing.T) {
	t.Parallel()
	var table latestTable
	var from streams.PeerID
	table.put(from, streamkey.Info{Key: "quiet"}, "quiet")
	fast, stalled := table.cursor(false), table.cursor(false)
	fast.next()
	stalled.next()
	large := strings.Repeat("x", 1<<20)
	for i := range 2 * maxLatestBytes / len(large) {
		evicted := table.put(from, streamkey.Info{Key: strconv.Itoa(i)}, large)
		table.forget(from, strconv.Itoa(i))
		if body, _ := fast.next(); body != large || evicted > 0 {
			t.Fatalf("key %d evicted %d keys, and the event is %.50s", i, evicted, body)
		}
	}
	if body, _ := stalled.next(); !strings.Contains(body, `"gap"`) {
		t.Errorf("a stalled subscriber got %.50s, want a gap", body)
	}
	if body, _ := table.cursor(true).next(); !strings.Contains(body, `"gap"`) {
		t.Errorf("a resuming subscriber got %.50s, want a gap", body)
	}
	if body, _ := table.cursor(false).next(); body != "quiet" {
		t.Errorf("a new subscriber got %.50s", body)
	}
}
