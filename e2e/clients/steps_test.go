package clients

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// An equal write with one step is a repetition, which the server counts. It also succeeds if the server cannot count it.
func TestEqualStepIsRepetition(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		for server, want := range map[string]float64{"counting": 1, "rejecting": 0} {
			t.Run(server, func(t *testing.T) {
				t.Parallel()
				reg := prometheus.NewRegistry()
				net, one := testnet.Loopback(t, 0).Add(mosaik.WithMetrics(reg)), collections.ExpectMembers(1)
				must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](net, "work", one))
				must[*collections.Map[string, int]](t)(collections.NewMap[string, int](net, "sums", one))
				h := web.Handler(net)
				url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					if server == "rejecting" && r.URL.Query().Has("repeated") {
						w.Header().Set("Content-Type", "application/json")
						w.WriteHeader(http.StatusBadRequest)
						io.WriteString(w, `{"code":"invalid_argument","message":"unknown parameter","field":"repeated","effect":"none"}`)
						return
					}
					h.ServeHTTP(w, r)
				}))
				proctest.Start(t, c.command(t, url, "steps", "repeated")).Finish()
				families, err := reg.Gather()
				check(t, err)
				var got float64
				for _, f := range families {
					if strings.HasSuffix(f.GetName(), "steps_repeated_total") {
						got = f.GetMetric()[0].GetCounter().GetValue()
					}
				}
				if got != want {
					t.Errorf("the metric is %v, want %v", got, want)
				}
			})
		}
	})
}

// The first attempt applies a write, but the response to a hedged attempt arrives earlier.
func TestHedgedFirstWriteIsNoDuplicate(t *testing.T) {
	eachClient(t, func(t *testing.T, c client) {
		var requests atomic.Int32
		overtaken := make(chan struct{})
		overtake := sync.OnceFunc(func() { close(overtaken) })
		defer overtake()
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			number := requests.Add(1)
			if number > 1 {
				io.WriteString(w, `{"first":1,"last":1,"duplicate":true}`)
				overtake()
				return
			}
			<-overtaken
			time.Sleep(50 * time.Millisecond) // the latency of this response
			io.WriteString(w, `{"first":1,"last":1}`)
		}))
		proctest.Start(t, c.command(t, url, "steps", "hedged")).Finish()
	})
}
