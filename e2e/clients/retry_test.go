package clients

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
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
//	busy    429 with the effect "none", which a v0.3 server sends before it checks Mosaik-Server
//	denied  403 with the effect "none"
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
	case "a!", "b!":
		b.servers[step[:1]].ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	default:
		b.servers[step].ServeHTTP(w, r)
	}
}

// A write is applied at most once, and its error has the effect "none" only if it was not applied.
func TestWriteAppliedAtMostOnce(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for backoffs")
	cases := map[string]struct {
		outcome string
		value   int
	}{
		"a! a":        {"1", 1},
		"a! busy a":   {"1", 1},
		"busy a":      {"1", 1},
		"b":           {"1", 1}, // a restart
		"b b! b":      {"1", 1},
		"b a b":       {"1", 1}, // round robin
		"b! a":        {"1", 1},
		"a! b":        {"unknown", 1},
		"a! busy b":   {"unknown", 1},
		"a! denied":   {"unknown", 1},
		"b a b! a":    {"unknown", 1},
		"busy denied": {"none", 0},
	}
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		counts := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](gateway, "counts"))
		url := serve(t, &balancer{servers: map[string]http.Handler{"a": web.Handler(gateway), "b": web.Handler(gateway)}, attempts: make(map[string]int)})
		keys := slices.Sorted(maps.Keys(cases))
		script := proctest.Start(t, c.command(t, url, "retry", keys...))
		for _, key := range keys {
			outcome := script.Next()
			check(t, counts.Strong(t.Context()))
			if value, _ := counts.Get(key); outcome != cases[key].outcome || value != cases[key].value {
				t.Errorf("%s: got the outcome %s and the value %d, want %+v", key, outcome, value, cases[key])
			}
		}
		script.Finish()
	})
}
