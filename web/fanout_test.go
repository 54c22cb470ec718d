package web

import (
	"bytes"
	flags "flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var subscribersFlag = flags.Int("subscribers", 200, "`number` of subscribers in TestManySubscribers")

// subscribeEnv passes the server address and the number of connections to the child process.
const subscribeEnv = "MOSAIK_TEST_FOLLOW"

// runSubscribers subscribes to the map m on many connections until standard input is closed. It prints the total number
// of received events whenever it changes.
func runSubscribers(at string) {
	address, number, _ := strings.Cut(at, " ")
	n, _ := strconv.Atoi(number)
	var events atomic.Int64
	slots := make(chan struct{}, 50)
	for range n {
		slots <- struct{}{}
		go func() {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				fmt.Fprintln(os.Stderr, err)
				os.Exit(1)
			}
			fmt.Fprint(conn, "GET /api/follow?of=maps%2Fm HTTP/1.1\r\nHost: localhost\r\n\r\n")
			buf := make([]byte, 1024)
			for first := true; ; first = false {
				got, err := conn.Read(buf)
				if err != nil {
					return
				}
				if first {
					<-slots
				}
				events.Add(int64(bytes.Count(buf[:got], []byte(`"kind":"put"`))))
			}
		}()
	}
	go func() {
		for last := int64(-1); ; time.Sleep(5 * time.Millisecond) {
			if now := events.Load(); now != last {
				fmt.Println(now)
				last = now
			}
		}
	}()
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// Each change reaches all of many subscribers, while other clients are still served. With -v the test prints the cost
// of a subscriber and the latency of other requests:
//
//	MOSAIK_TIER=ci go test ./web -run ManySubscribers -v -subscribers 10000
func TestManySubscribers(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	program, gateway := twoNodes(t)
	m := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](program, "m"))
	if _, err := m.Put(t.Context(), "n", 0); err != nil {
		t.Fatal(err)
	}
	h := Handler(gateway).(*server)
	h.limits.perSecond, h.limits.burst = 1e6, 1e6
	c := serveHandler(t, gateway, h)
	c.want(200, "0", "GET", "api/maps/m?key=n", "")
	number := *subscribersFlag
	alone := latency(t, c)
	before, beforeRSS := memory()

	subscribers := proctest.Start(t, proctest.Self(fmt.Sprintf("%s=%s %d", subscribeEnv, strings.Trim(strings.TrimPrefix(c.base, "http://"), "/"), number)))
	defer subscribers.Kill()
	awaitEvents := func(total int) {
		t.Helper()
		for n := -1; n < total; {
			n, _ = strconv.Atoi(subscribers.Next())
		}
	}
	start := time.Now()
	awaitEvents(number) // the initial entry
	joined := time.Since(start)
	after, afterRSS := memory()
	idle := latency(t, c)

	const changes = 20
	var slowest time.Duration
	for i := range changes {
		start := time.Now()
		if _, err := m.Put(t.Context(), "n", i+1); err != nil {
			t.Fatal(err)
		}
		awaitEvents(number * (i + 2))
		slowest = max(slowest, time.Since(start))
	}
	var busy []time.Duration
	var measuring sync.WaitGroup
	done := make(chan struct{})
	measuring.Go(func() {
		defer close(done)
		busy = latency(t, c)
	})
	sent := changes
	for tick := time.NewTicker(time.Second); ; {
		if _, err := m.Put(t.Context(), "n", sent+1); err != nil {
			t.Fatal(err)
		}
		sent++
		select {
		case <-tick.C:
			continue
		case <-done:
		}
		tick.Stop()
		break
	}
	measuring.Wait()
	awaitEvents(number * (sent + 1))
	t.Logf("%d subscribers: %d bytes of heap and stacks each, %d resident; joined in %v; a change reaches all within %v",
		number, (after-before)/uint64(number), (afterRSS-beforeRSS)/int64(number), joined, slowest)
	for _, l := range []struct {
		when  string
		times []time.Duration
	}{{"no subscribers", alone}, {"idle subscribers", idle}, {"subscribers that receive one change per second", busy}} {
		t.Logf("latency of other requests with %s: median %v, 99%% below %v", l.when, l.times[len(l.times)/2], l.times[len(l.times)*99/100])
	}
}

// latency sends a read every 5 ms and returns the sorted latencies.
func latency(t *testing.T, c *client) (times []time.Duration) {
	t.Helper()
	for range min(max(*subscribersFlag/10, 100), 400) {
		start := time.Now()
		res, err := c.http.Get(c.base + "api/maps/m?key=n")
		if err != nil {
			t.Error(err)
			break
		}
		_, _ = io.Copy(io.Discard, res.Body)
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			t.Errorf("got %s", res.Status)
		}
		times = append(times, time.Since(start))
		time.Sleep(5 * time.Millisecond)
	}
	slices.Sort(times)
	return times
}

// memory returns the bytes of heap and stacks in use, and the resident set size.
func memory() (inUse uint64, resident int64) {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	if text, err := os.ReadFile("/proc/self/statm"); err == nil {
		if fields := strings.Fields(string(text)); len(fields) > 1 {
			pages, _ := strconv.ParseInt(fields[1], 10, 64)
			resident = pages * int64(os.Getpagesize())
		}
	}
	return m.HeapInuse + m.StackInuse, resident
}
