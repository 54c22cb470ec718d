package clients

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// scriptedEvents returns the URL of a server that responds to each subscription with the next of the given responses, and
// repeats the last one. The steps of a response are separated by commas:
//
//	:TEXT       a comment
//	KIND [KEY]  an event of the map "m"
//	item        an item of a stream with the policy KeepLatest
//	wait        heartbeats until offline is set
//	stay        heartbeats until the client disconnects
func scriptedEvents(t *testing.T, offline *atomic.Bool, responses ...string) string {
	var count atomic.Int32
	return serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Mosaik-Heartbeat", "100ms")
		for step := range strings.SplitSeq(responses[min(int(count.Add(1)), len(responses))-1], ", ") {
			switch kind, key, _ := strings.Cut(step, " "); {
			case step[0] == ':':
				fmt.Fprintf(w, ": %s\n\n", step[1:])
			case kind == "item":
				io.WriteString(w, `data: {"of":"streams/s","kind":"item","slot":1,"value":1}`+"\n\n")
			case kind == "wait" || kind == "stay":
				for (kind == "stay" || !offline.Load()) && r.Context().Err() == nil {
					io.WriteString(w, ": still here\n\n")
					w.(http.Flusher).Flush()
					time.Sleep(100 * time.Millisecond)
				}
			default:
				fmt.Fprintf(w, `data: {"of":"maps/m","kind":%q,"key":%q,"why":"no quorum"}`+"\n\n", kind, key)
			}
		}
	}))
}

// The clients yield "offline" once for each outage, and "online" after the missed changes.
func TestAvailabilityEvents(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for outages")
	const (
		start  = ":catching up, reset, ready, :caught up"
		outage = start + ", offline, wait"
	)
	cases := []struct {
		name, scenario string
		responses      []string
		want           string
	}{
		{"heartbeat during the catch-up", "follow",
			[]string{outage, ":catching up, put a, :still here, put b, :caught up, put c, stay"},
			"ready, offline, put a, put b, online, put c"},
		{"with a stream", "follow-stream",
			[]string{outage, ":catching up, item, put a, :still here, put b, :caught up, put c, stay"},
			"ready, offline, item, put a, put b, online, put c"},
		{"online on the same connection", "follow",
			[]string{outage + ", put a, online, put b, stay"},
			"ready, offline, put a, online, put b"},
		{"subscription at the end of an election", "follow",
			[]string{start + ", online, put a, stay"},
			"ready, put a"},
		{"servers that accept without a quorum", "follow",
			[]string{start, ":catching up, offline, :caught up"},
			"ready, offline"},
	}
	eachClient(t, func(t *testing.T, c client) {
		var scripts []*proctest.Process
		offline := make([]atomic.Bool, len(cases))
		for i, test := range cases {
			url := scriptedEvents(t, &offline[i], test.responses...)
			scripts = append(scripts, proctest.Start(t, c.command(t, url, "outages", test.scenario, c.program)))
		}
		for i, test := range cases {
			var got []string
			for range strings.Count(test.want, ",") + 1 {
				got = append(got, scripts[i].Next())
				offline[i].Store(slices.Contains(got, "offline"))
			}
			if got := strings.Join(got, ", "); got != test.want {
				t.Errorf("%s: got %s, want %s", test.name, got, test.want)
			}
			scripts[i].Kill()
		}
	})
}

// Rejections by full servers do not end a write that may have been applied, unless it is pinned to one server.
func TestUncertainWriteAtFullServer(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for backoffs")
	full := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInsufficientStorage)
		io.WriteString(w, `{"code":"resource_exhausted","message":"full","effect":"none","disk_full":true}`)
	})
	keys := []string{"full", "full a", "a! full full full full b"} // see balancer
	outcomes := map[bool][]string{false: {"none", "1", "1"}, true: {"none", "1", "unknown"}}
	eachClient(t, func(t *testing.T, c client) {
		for pinned, want := range outcomes {
			gateway := testnet.Loopback(t, 1).Node(0)
			counts := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](gateway, "counts"))
			servers := map[string]http.Handler{"a": web.Handler(gateway), "b": web.Handler(gateway), "full": full}
			_, err := counts.Put(t.Context(), "first", 0) // A hedged attempt would consume a step, so wait for the bootstrap.
			check(t, err)
			b := &balancer{servers: servers, attempts: make(map[string]int)}
			script := proctest.Start(t, c.command(t, serve(t, b.handler(pinned)), "retry", keys...))
			for i, key := range keys {
				outcome := script.Next()
				check(t, counts.Strong(t.Context()))
				if value, _ := counts.Get(key); outcome != want[i] || value > 1 || (value == 0) != (outcome == "none") {
					t.Errorf("%s (pinned: %v): got the outcome %s and the value %d, want %s", key, pinned, outcome, value, want[i])
				}
			}
			script.Finish()
		}
	})
}

// A short Node.js script exits without looking up the servers that it has not used, because a lookup would keep it alive.
func TestShortScriptSkipsLookups(t *testing.T) {
	t.Parallel()
	url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "1") }))
	urls := strings.Repeat(url+",", 20) + "https://unused.test" // Hedged requests do not reach the last server.
	proctest.Start(t, node.command(t, urls, "outages", "exit", node.program)).Finish()
}
