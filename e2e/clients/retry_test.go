package clients

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// balancer routes each attempt of an add request according to its key. The key lists one step per attempt, and the last
// step repeats. Other requests go to server a.
//
//	a, b    that server responds
//	a!, b!  that server handles the request, and the response is lost
//	busy    429 with the effect "none"
//	denied  403 with the effect "none"
//	502, 504  server a handles the request, and a proxy responds with that status
//	a?      server a handles the request, and never responds
type balancer struct {
	servers  map[string]http.Handler
	mu       sync.Mutex
	attempts map[string]int // by key
}

func (b *balancer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	step := "a"
	if key := r.URL.Query().Get("key"); strings.HasSuffix(r.URL.Path, "/add") {
		steps := strings.Fields(key)
		b.mu.Lock()
		step = steps[min(b.attempts[key], len(steps)-1)]
		b.attempts[key]++
		b.mu.Unlock()
	}
	switch step {
	case "busy":
		w.WriteHeader(http.StatusTooManyRequests)
		io.WriteString(w, `{"code":"resource_exhausted","message":"busy","effect":"none"}`)
	case "denied":
		w.WriteHeader(http.StatusForbidden)
		io.WriteString(w, `{"code":"permission_denied","message":"denied","effect":"none"}`)
	case "502", "504":
		b.servers["a"].ServeHTTP(httptest.NewRecorder(), r)
		status, _ := strconv.Atoi(step)
		http.Error(w, "<html>gateway error</html>", status)
	case "a?":
		b.servers["a"].ServeHTTP(httptest.NewRecorder(), r)
		<-r.Context().Done()
	case "a!", "b!":
		b.servers[step[:1]].ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	default:
		b.servers[step].ServeHTTP(w, r)
	}
}

// handler returns the balancer. If pinned is set, server a rejects replicated keys without using a step, so that clients must
// pin their writes.
func (b *balancer) handler(pinned bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if pinned && r.Header.Get("Mosaik-Idempotency") != "" {
			r.URL.Path, r.URL.RawQuery = "/api/functions/f", "" // No collection records the key of a call.
		}
		b.ServeHTTP(w, r)
	})
}

// A write is applied at most once, and its error has the effect "none" only if it was not applied.
func TestWriteAppliedAtMostOnce(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for backoffs")
	// The outcomes are the sum or the error's effect, with replicated keys and with pinned ones. An empty outcome
	// skips the case. Only the outcome "none" leaves the counter at 0.
	cases := map[string]struct{ replicated, pinned string }{
		"a! a":        {"1", "1"},
		"a! busy a":   {"1", "1"},
		"busy a":      {"1", "1"},
		"b":           {"1", "1"}, // a restart
		"b b! b":      {"1", "1"},
		"b a b":       {"1", "1"}, // round robin
		"b! a":        {"1", "1"},
		"a! b a":      {"1", "1"},
		"502 a":       {"1", "1"},
		"504 502 a":   {"1", "1"},
		"504 b":       {"1", "unknown"},
		"a! b":        {"1", "unknown"},
		"a! busy b":   {"1", "unknown"},
		"b a b! a":    {"1", "unknown"},
		"a! denied":   {"unknown", "unknown"},
		"busy denied": {"none", "none"},
		"a? b":        {"1", ""},
		"a? a? a? b":  {"1", ""},
		"a? denied":   {"unknown", ""},
	}
	eachClient(t, func(t *testing.T, c client) {
		for _, pinned := range []bool{false, true} {
			gateway := testnet.Loopback(t, 1).Node(0)
			counts := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](gateway, "counts"))
			servers := map[string]http.Handler{"a": web.Handler(gateway), "b": web.Handler(gateway)}
			want := make(map[string]string)
			for key, outcomes := range cases {
				want[key] = map[bool]string{false: outcomes.replicated, true: outcomes.pinned}[pinned]
			}
			maps.DeleteFunc(want, func(_, outcome string) bool { return outcome == "" })
			_, err := counts.Put(t.Context(), "first", 0) // A hedged attempt would consume a step, so wait for the bootstrap.
			check(t, err)
			keys := slices.Sorted(maps.Keys(want))
			b := &balancer{servers: servers, attempts: make(map[string]int)}
			script := proctest.Start(t, c.command(t, serve(t, b.handler(pinned)), "retry", keys...))
			for _, key := range keys {
				outcome := script.Next()
				check(t, counts.Strong(t.Context()))
				if value, _ := counts.Get(key); outcome != want[key] || value > 1 || (value == 0) != (outcome == "none") {
					t.Errorf("%s (pinned: %v): got the outcome %s and the value %d, want %s", key, pinned, outcome, value, want[key])
				}
			}
			script.Finish()
		}
	})
}
