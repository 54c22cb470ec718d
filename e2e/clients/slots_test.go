package clients

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// The collections keep one outcome for each concurrent call, also if a program forks or connects for each write.
func TestOutcomesDoNotAccumulate(t *testing.T) {
	tier.Need(t, tier.CI, "it starts interpreters")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		texts := must[*collections.Map[string, string]](t)(collections.NewMap[string, string](gateway, "texts"))
		jobs := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](gateway, "jobs"))
		proctest.Start(t, c.command(t, serve(t, web.Handler(gateway)), "slots")).Finish()
		var backups bytes.Buffer
		_, err := texts.Backup(t.Context(), &backups)
		check(t, err)
		_, err = jobs.Backup(t.Context(), &backups)
		check(t, err)
		const valueSize = 10_000
		if backups.Len() > 15*valueSize {
			t.Errorf("the backups have %d bytes, want at most 15 values", backups.Len())
		}
	})
}

// A write with a slot is applied once if one server rejects the slot without knowing its outcome.
func TestRejectedSlot(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for backoffs")
	eachClient(t, func(t *testing.T, c client) {
		gateway := testnet.Loopback(t, 1).Node(0)
		counts := must[*collections.Map[string, int]](t)(collections.NewMap[string, int](gateway, "counts"))
		_, err := counts.Put(t.Context(), "first", 0) // A hedged attempt would consume a step, so wait for the bootstrap.
		check(t, err)
		current := web.Handler(gateway)
		rejecting := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Mosaik-Idempotency") != "slot" {
				current.ServeHTTP(w, r)
				return
			}
			w.WriteHeader(http.StatusConflict)
			io.WriteString(w, `{"code":"aborted","message":"the slot was reused","effect":"unknown","field":"Mosaik-Idempotency"}`)
		})
		b := &balancer{servers: map[string]http.Handler{"a": current, "b": rejecting}, attempts: make(map[string]int)}
		resumed := make(chan struct{})
		b.servers["paused"] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			chans.Wait(t.Context(), resumed)
			rejecting(w, r)
		})
		b.servers["resume"] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			close(resumed)
			rejecting(w, r)
		})
		keys := []string{"b", "b! a", "a! b a", "a! b", "paused b resume b", "a? b a"}
		script := proctest.Start(t, c.command(t, serve(t, b), "retry", keys...))
		for i, want := range []string{"1", "1", "1", "unknown", "1", "1"} {
			outcome := script.Next()
			check(t, counts.Strong(t.Context()))
			if value, _ := counts.Get(keys[i]); outcome != want || value != 1 {
				t.Errorf("%s: got the outcome %s and the value %d, want %s and 1", keys[i], outcome, value, want)
			}
		}
		script.Finish()
	})
}
