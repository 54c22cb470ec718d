package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

func TestUnusualKeysAndInvalidRequests(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "a/b c"))
		if err := m.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		h := Handler(gateway).(*server)
		h.limits.body, h.limits.smallBody = 2000, 1000
		c := serveHandler(t, gateway, h)
		const at = "api/maps/a%2Fb%20c"
		for path, key := range map[string]string{
			"?key=x%2Fy": "x/y", "?key=%22quoted%22": `"quoted"`, "?key=": "", "?key=.": ".", "?key=..": "..", "?key=%EF%BB%BFbom": "\ufeffbom", "?key=12": "12",
			"?key=null": "null", "?key=a%20b%3Fc%23d%25": "a b?c#d%", "?key=" + strings.Repeat("k", 4000): strings.Repeat("k", 4000), "?key=%F0%9F%98%80": "😀",
		} {
			c.want(200, `"ok":false`, "PUT", at+path, "v")
			c.want(200, `"v"`, "GET", at+path, "")
			if err := m.Strong(t.Context()); err != nil {
				t.Fatal(err)
			}
			if v, _ := m.Get(key); v != "v" {
				t.Errorf("%s: the map has %q for the key %.40q", path, v, key)
			}
		}
		c.want(200, `"ok":false`, "PUT", "api/maps/%EF%BB%BFa%2Fb%20c%0A?key=name", "v") // Names are normalized.
		c.want(400, "0xff", "PUT", at+"?key=%FF", "v")
		c.want(404, "query parameter key", "GET", at+"/a/b", "")
		c.want(400, `"field":"key"`, "GET", at+"/", "")
		c.want(404, "unknown path", "GET", "api/maps//a", "")
		c.want(404, "unknown path", "GET", "api/x", "")
		c.want(405, "GET, PUT, DELETE", "POST", at+"?key=a", "")
		c.want(400, `"field":"limt"`, "GET", at+"?limt=5", "")
		c.want(400, `"field":"limit"`, "GET", at+"?limit=-5", "")
		c.want(400, `"field":"limit"`, "GET", at+"?limit=0", "")
		c.want(200, `"next":""`, "GET", at+"?limit=1", "") // the first key is empty
		c.want(200, `[{"key":"\"quoted\""`, "GET", at+"?limit=1&after=", "")
		c.want(200, `"v"`, "GET", at+"?key=12", "", serverHeader, "another") // A read may go to any server.
		c.want(400, `"field":"limit"`, "GET", at+"?limit=5&limit=6", "")
		c.want(400, `"field":"timeout"`, "GET", at+"?timeout=5", "")
		c.want(400, `"field":"key"`, "PUT", at+"?key=a&key=b", "v")
		c.want(400, "invalid query", "PUT", at+"?key=a&ttl=5s;timeout=5s", "v")
		c.want(400, "invalid query", "GET", at+"?key=100%", "")
		c.want(400, `"field":"strong"`, "GET", at+"?strong=perhaps", "")
		c.want(400, "not JSON", "PUT", at+"?key=a", `{"x":`, "Content-Type", "application/json")
		c.want(400, "must be string, not 5", "PUT", at+"?key=a", `5`, "Content-Type", "application/json; charset=utf-8")
		c.want(200, "", "PUT", at+"?key=a", strings.Repeat("x", 2000))
		c.want(413, "has 2001 bytes, and the limit is 2000", "PUT", at+"?key=a", strings.Repeat("x", 2001))
		if len(h.requestSlots) != 0 || h.memory.usage(forBodies) != 0 {
			t.Errorf("%d requests and %d bytes of bodies are still reserved", len(h.requestSlots), h.memory.usage(forBodies))
		}
	})
}

// The server accepts the byte-order marks, encodings and content types that editors and libraries produce.
func TestBodyEncodings(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		texts := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "texts"))
		prices := must[*collections.Map[string, price]](t)(collections.NewMap[string, price](program, "prices"))
		files := must[*collections.Map[string, []byte]](t)(collections.NewMap[string, []byte](program, "files", collections.Quota(1000)))
		must[*functions.Handler](t)(functions.Serve(program, "count", func(_ context.Context, s string) (int, error) { return len(s), nil }))
		for _, when := range []*collections.When{texts.When(), prices.When(), files.When()} {
			if err := when.Online(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		c := serve(t, gateway)
		for _, x := range []struct{ of, kind, body, want string }{
			{"prices", "application/json", "\ufeff{\"Amount\":1}\r\n", `"Amount":1`},
			{"prices", "", "\ufeff{\"Amount\":2}", `"Amount":2`},
			{"texts", "application/json", "\xff\xfe\"\x00a\x00\"\x00", `"a"`},
			{"texts", "text/plain; charset", "\ufeffb", `"b"`},
			{"texts", "application/octet-stream", "c", `"c"`},
			{"files", "", "\ufeff", `"77u/"`},
		} {
			c.want(200, "", "PUT", "api/maps/"+x.of+"?key=k", x.body, "Content-Type", x.kind)
			c.want(200, x.want, "GET", "api/maps/"+x.of+"?key=k", "")
		}
		c.want(400, `"field":"Content-Type"`, "PUT", "api/maps/texts?key=k", `"q"`, "Content-Type", "application/json, application/json")

		// Clients would retry these requests if the status were 429 or 503.
		long := strings.Repeat("x", 5<<20)
		c.want(413, `"effect":"none"`, "PUT", "api/maps/texts?key=k", long)
		c.want(413, `"effect":"none"`, "POST", "api/functions/count", long)
		c.want(507, `"effect":"none"`, "PUT", "api/maps/files?key=k", long[:2000])
	})
}

// The server rejects a client that sends its body too slowly or exceeds the rate limit.
func TestUploadTimeoutAndRateLimit(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		gateway := vtime.Net(t, 1).Node(0)
		h := Handler(gateway).(*server)
		h.limits.uploadTimeout, h.limits.burst, h.limits.perSecond = 100*time.Millisecond, 5, 0.001
		c := serveHandler(t, gateway, h)
		body, feed := io.Pipe()
		defer feed.Close()
		req, err := http.NewRequestWithContext(t.Context(), "PUT", c.base+"api/maps/m?key=a", body)
		if err != nil {
			t.Fatal(err)
		}
		go feed.Write([]byte("slow")) // The rest of the body never arrives.
		res, err := c.http.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != 408 {
			t.Errorf("a slow body: got %s", res.Status)
		}
		for range 4 {
			c.want(200, "", "GET", "api/maps", "")
		}
		if res, text := c.do("GET", "api/maps", ""); res.StatusCode != 429 || res.Header.Get("Retry-After") == "" {
			t.Errorf("too many requests: got %s %s", res.Status, text)
		}
	})
}

// A subscriber that never reads is disconnected and does not slow down other subscribers.
func TestStalledSubscriberIsDisconnected(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](program, "m"))
		if err := m.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		h := Handler(gateway).(*server)
		h.limits.writeTimeout = 2 * time.Second // It also applies to the subscriber that reads.
		c := serveHandler(t, gateway, h)
		conn := c.dial()
		fmt.Fprint(conn, "GET /api/follow?of=maps%2Fm HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if line, err := bufio.NewReaderSize(conn, 16).ReadString('\n'); err != nil || !strings.Contains(line, "200") {
			t.Fatalf("got %q, %v", line, err)
		}
		sub := c.follow("", "maps/m")
		sub.expect("reset", "ready")
		value := strings.Repeat("x", 500_000)
		for i := range 1000 {
			if _, err := m.Put(t.Context(), "k", value); err != nil {
				t.Fatal(err)
			}
			sub.expect(`"kind":"put","key":"k"`)
			if h.subscribers.Load() == 1 {
				return
			}
			if i > 20 {
				time.Sleep(100 * time.Millisecond) // By now the stalled connection's buffers are full.
			}
		}
		t.Error("the stalled subscriber is still connected")
	})
}

// A request with an Idempotency-Key runs once, even if its client disconnects before the response.
func TestIdempotencyKey(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		m := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, "m"))
		if err := m.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		var calls atomic.Int32
		started, proceed := make(chan struct{}, 10), make(chan struct{})
		must[*functions.Handler](t)(functions.Serve(program, "slow", func(context.Context, string) (int32, error) {
			started <- struct{}{}
			<-proceed
			return calls.Add(1), nil
		}))
		h := Handler(gateway).(*server)
		c := serveHandler(t, gateway, h)
		first := c.want(200, `{"value":1,"ok":false,`, "POST", "api/maps/m/add?key=a", "1", "Idempotency-Key", "k1")
		if again := c.want(200, "", "POST", "api/maps/m/add?key=a", "1", "Idempotency-Key", "k1"); again != first {
			t.Errorf("got %s, and then %s", first, again)
		}
		c.want(200, `{"value":2,`, "POST", "api/maps/m/add?key=a", "1", "Idempotency-Key", "k2")
		c.want(422, `"field":"Idempotency-Key"`, "POST", "api/maps/m/add?key=a", "2", "Idempotency-Key", "k1")
		c.want(404, "", "POST", "api/maps/none/add?key=a", "2", "Idempotency-Key", "k3")
		// The key is free, because its first request had no effect.
		c.want(200, "", "POST", "api/maps/m/add?key=a", "2", "Idempotency-Key", "k3")

		ctx, disconnect := context.WithCancel(t.Context())
		req, err := http.NewRequestWithContext(ctx, "POST", c.base+"api/functions/slow", strings.NewReader("x"))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Idempotency-Key", "k4")
		go func() {
			<-started
			disconnect()
		}()
		if _, err := c.http.Do(req); err == nil {
			t.Fatal("the function responded too early")
		}
		var repeated sync.WaitGroup
		for range 2 {
			repeated.Go(func() { c.want(200, "1", "POST", "api/functions/slow", "x", "Idempotency-Key", "k4") })
		}
		for len(h.requestSlots) < 3 { // Retries that wait for the first request also hold slots.
			time.Sleep(time.Millisecond)
		}
		close(proceed)
		repeated.Wait()
	})
}
