package web

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// Beyond one host, a new lock in memory waits for the lease that the request asks for, and never claims to be held.
func TestAcquireWaitsForGracePeriod(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := testnet.Simulated(t, 0).Add(mosaik.WithReach(mosaik.LAN), mosaik.WithoutMDNS())
		lock := must[*collections.Lock](t)(collections.NewLock(node, "nightly", collections.ExpectMembers(1)))
		if err := lock.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		c := serveHandler(t, node, Handler(node))
		c.want(504, "the lock grants nothing for another", "POST", "api/locks/nightly/acquire", "")
		c.want(504, `"effect":"none"`, "POST", "api/locks/nightly/acquire?wait=1s&timeout=1s", "", "Idempotency-Key", "k")
		c.want(200, `"token":`, "POST", "api/locks/nightly/acquire?timeout=1m", "", "Idempotency-Key", "k")
		if d, lease := time.Since(start), 30*time.Second+lockGrace; d < lease || d > lease+time.Second {
			t.Errorf("the lock was granted after %v, want %v", d, lease)
		}
	})
}
