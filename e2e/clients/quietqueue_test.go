package clients

import (
	"bytes"
	"net/http"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// renewalDue is more than a third of the lease in the script "quietqueue".
const renewalDue = 2500 * time.Millisecond

// slowGrants delays each response that has a lease, as a slow link would.
type slowGrants struct{ http.ResponseWriter }

func (w slowGrants) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w slowGrants) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(`"lease_ms"`)) {
		time.Sleep(renewalDue)
	}
	return w.ResponseWriter.Write(p)
}

// The wait for a job does not count toward its lease, but the transfer of the response does.
func TestLeaseOnQuietQueue(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a third of a lease")
	eachClient(t, func(t *testing.T, c client) {
		for _, slow := range []bool{false, true} {
			gateway := testnet.Loopback(t, 1).Node(0)
			queue := must[*collections.PriorityQueue[int64, string, any]](t)(collections.NewPriorityQueue[int64, string, any](gateway, "quiet"))
			check(t, queue.When().Online(t.Context()))
			var (
				mu      sync.Mutex
				actions []string
			)
			handler := web.Handler(gateway)
			url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				mu.Lock()
				actions = append(actions, path.Base(r.URL.Path))
				mu.Unlock()
				if slow {
					w = slowGrants{w}
				}
				handler.ServeHTTP(w, r)
			}))
			script := proctest.Start(t, c.command(t, url, "quietqueue"))
			script.Expect("^waiting$")
			time.Sleep(renewalDue)
			_, err := queue.Push(t.Context(), 0, "a", "job")
			check(t, err)
			script.Finish()
			mu.Lock()
			if started := slices.Index(actions, "stats"); started < 0 || slices.Contains(actions[:started], "extend") != slow {
				t.Errorf("with slow=%v, the requests are %v", slow, actions)
			}
			mu.Unlock()
		}
	})
}
