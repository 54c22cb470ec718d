package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestBudget(t *testing.T) {
	t.Parallel()
	b := &budget{limit: 100}
	want := func(r *reservation, granted bool) {
		t.Helper()
		if r.isGranted() != granted {
			t.Fatalf("granted is %t with the usage %v", !granted, b.used)
		}
	}
	first, large, small := b.request(forBodies, 40), b.request(forBodies, 1000), b.request(forBodies, 10)
	want(first, true)
	want(large, false) // A use has half of the limit.
	want(small, false) // It must not overtake.
	large.release()
	want(small, true)

	response := b.charge(forResults, 45)
	tail := b.request(forSubscribers, 10)
	want(tail, false) // The uses share the limit.
	response.resize(40)
	want(tail, true)
	for _, r := range []*reservation{first, first, large, small, response, tail} {
		r.release()
	}
	want(b.request(forBodies, 1000), true)
	if b.used != [memoryUses]int{forBodies: 50} {
		t.Errorf("the usage is %v", b.used)
	}
}

// stall sends a request whose client reads nothing until the returned function disconnects it.
func (c *cluster) stall(node int, request string) (disconnect func()) {
	method, path, _ := strings.Cut(request, " ")
	in, out := io.Pipe()
	ctx, cancel := context.WithCancel(c.t.Context())
	var served sync.WaitGroup
	served.Go(func() {
		c.handlers[node].ServeHTTP(pipeResponse{out, http.Header{}}, localRequest(method, "/api/"+path, "").WithContext(ctx))
	})
	disconnect = func() {
		cancel()
		in.Close()
		served.Wait()
	}
	c.t.Cleanup(disconnect)
	return disconnect
}

// Tails that have stopped reading hold no batches, so they block neither each other nor a tail that reads.
func TestStalledTailsReleaseTheirMemory(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		memory := &c.handlers[0].(*server).memory
		memory.limit = 2 * turnMemory
		const items = 40
		for i := range items {
			c.want(0, 200, "", "POST logs/c", `"`+strings.Repeat("x", 1+i%5*10_000)+`"`)
		}
		occupied := memory.charge(forSubscribers, turnMemory)
		for range 5 {
			c.stall(0, "GET logs/c/tail")
		}
		events := c.tail(0, "", "")
		events.expect(`"start"`)
		start := time.Now()
		time.AfterFunc(time.Minute, occupied.release)
		for i := range items {
			events.expect(fmt.Sprintf(`{"kind":"item","offset":%d,`, i+1))
		}
		if took := time.Since(start); took < time.Minute || took > time.Minute+5*time.Second {
			c.t.Errorf("the tail took %v, but the budget had room after one minute", took)
		}
		time.Sleep(5 * time.Second)
		if used := memory.usage(forSubscribers); used != 0 {
			c.t.Errorf("five stalled tails hold %d bytes", used)
		}
	})
}

// A large reset waits for memory and then arrives whole. A small one does not wait.
func TestCatchUpWaitsForMemory(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		memory := &c.handlers[0].(*server).memory
		for i := range 4 {
			c.want(0, 200, "", fmt.Sprintf("PUT maps/c?key=%d", i), `"`+strings.Repeat("x", 40_000)+`"`)
		}
		occupied := memory.charge(forSubscribers, memory.limit/2)
		subscribe(c.t, c.handlers[0], "of=maps/c/1", "").expect("reset", "put", "ready")
		events := subscribe(c.t, c.handlers[0], "of=maps/c", "")
		start := time.Now()
		time.AfterFunc(time.Second, occupied.release)
		events.expect("reset", `"key":"0"`, `"key":"1"`, `"key":"2"`, `"key":"3"`, "ready")
		if time.Since(start) < time.Second {
			c.t.Error("the reset has not waited")
		}
		synctest.Wait()
		if used := memory.usage(forSubscribers); used != 0 {
			c.t.Errorf("a subscriber that is up to date holds %d bytes", used)
		}
	})
}

// Unread responses count against the budget. Reads of small values and writes continue while there is room for them.
func TestStalledResponsesAreBounded(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		memory := &c.handlers[0].(*server).memory
		memory.limit = 1 << 20
		c.want(0, 200, "", "PUT maps/c?key=large", `"`+strings.Repeat("x", 200_000)+`"`)
		occupied := memory.charge(forMediumResults, 1)
		c.want(0, 429, "memory", "GET maps/c?key=large&timeout=1s", "") // It needs a reservation.
		occupied.release()
		c.want(0, 200, "", "PUT maps/c?key=medium", `"`+strings.Repeat("x", 100_000)+`"`)
		var stalled []func()
		for range 10 {
			stalled = append(stalled, c.stall(0, "GET maps/c?key=medium"))
			time.Sleep(time.Second)
		}
		c.want(0, 429, "memory", "GET maps/c?key=medium", "")
		c.want(0, 429, "memory", "GET maps/c?timeout=1s", "")
		c.want(0, 200, "", "PUT maps/c?key=small", `"x"`)
		full := memory.charge(forResults, memory.limit)
		c.want(0, 429, `"effect":"none"`, "PUT maps/c?key=small", `"y"`)
		c.want(0, 200, `"x"`, "GET maps/c?key=small", "")
		full.release()
		for _, disconnect := range stalled {
			disconnect()
		}
		c.want(0, 200, `"small"`, "GET maps/c", "")
		if memory.used != [memoryUses]int{} {
			c.t.Errorf("the usage is %v after all requests have ended", memory.used)
		}
	})
}

// Content that consists of millions of small values is rejected without being decoded. The test is not parallel, because it
// measures the allocations of the process.
func TestOversizedContentIsNotDecoded(t *testing.T) {
	tier.Need(t, tier.CI, "it converts megabytes of JSON")
	node := testnet.Loopback(t, 1).Node(0)
	must[*collections.Map[string, any]](t)(collections.NewMap[string, any](node, "json"))
	must[*collections.Map[string, []struct{ A, B, C int }]](t)(collections.NewMap[string, []struct{ A, B, C int }](node, "typed"))
	must[*collections.Log[any]](t)(collections.NewLog[any](node, "log"))
	c := serve(t, node)
	objects := "[" + strings.Repeat("{},", 2_200_000) + "{}]"
	for request, body := range map[string]string{
		"PUT maps/json?key=k":             objects,
		"PUT maps/typed?key=k":            objects,
		"POST maps/json/txn":              `{"put":` + objects + "}",
		"POST logs/log":                   objects,
		"POST logs/log/batch":             objects,
		"POST functions/f/calls/1/result": `{"value":` + objects + "}",
	} {
		var before, after runtime.MemStats
		method, path, _ := strings.Cut(request, " ")
		runtime.ReadMemStats(&before)
		res, text := c.do(method, "api/"+path, body, "Content-Type", "application/json")
		runtime.ReadMemStats(&after)
		if res.StatusCode != http.StatusRequestEntityTooLarge {
			t.Errorf("%s: got %s: %.200s", request, res.Status, text)
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > 15*uint64(len(body)) {
			t.Errorf("%s: allocated %d bytes for a body of %d bytes", request, used, len(body))
		}
	}
}

// A client that reads slowly but steadily receives large items, events and pages.
func TestSlowReaderStaysConnected(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test depends on the socket buffers of Linux")
	}
	tier.Need(t, tier.CI, "it reads slowly in real time")
	t.Parallel()
	node := testnet.Loopback(t, 1).Node(0)
	log := must[*collections.Log[string]](t)(collections.NewLog[string](node, "l"))
	m := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](node, "m"))
	value := strings.Repeat("\x01", 1_000_000) // Its JSON has 6 MB, which is more than the socket buffers hold.
	valueOf[collections.Span](t)(log.Append(t.Context(), value))
	valueOf[collections.Outcome[string]](t)(m.Put(t.Context(), "k", value))
	h := Handler(node).(*server)
	h.limits.uploadTimeout, h.limits.writeTimeout = time.Second, 2*time.Second
	web, c := startServer(t, h, func(web *httptest.Server) {
		web.Listener = Listener(web.Listener)
		web.Start()
	})
	defer web.Close()
	var readers sync.WaitGroup
	for _, path := range []string{"logs/l/tail", "follow?of=maps/m", "logs/l/items?timeout=1s"} {
		conn := c.dial()
		conn.SetDeadline(time.Now().Add(3 * time.Minute)) // A busy host can take 30 s to convert the values to JSON.
		readers.Go(func() {
			defer conn.Close()
			if err := conn.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
				t.Error(err)
			}
			fmt.Fprintf(conn, "GET /api/%s HTTP/1.1\r\nHost: localhost\r\n\r\n", path)
			in := bufio.NewReader(conn)
			for part := range 6 * len(value) / 20_000 {
				if part < 100 {
					time.Sleep(50 * time.Millisecond) // 400 kB/s for 5 s
				}
				if _, err := in.Discard(20_000); err != nil {
					t.Errorf("%s: after %d kB: %v", path, 20*part, err)
					return
				}
			}
		})
	}
	readers.Wait()
}
