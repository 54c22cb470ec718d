package web

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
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

// Waiters keep their order across polls at changing servers, also if the lock is released between two polls of the first waiter.
func TestWaiterKeepsPlace(t *testing.T) {
	withCluster(t, []*kind{lockKind, keyedLockKind}, func(c *cluster) {
		for _, x := range []struct {
			lock, key string
			step      int // from one server to the next
			releaseAt time.Duration
		}{
			{"locks/c", "", 0, 32 * time.Second},
			{"locks/c", "", 1, 25200 * time.Millisecond},
			{"keyedlocks/c", "key=k", 0, 25200 * time.Millisecond},
			{"keyedlocks/c", "key=k", 1, 57 * time.Second},
		} {
			acquire := "POST " + x.lock + "/acquire?lease=1h&" + x.key
			release := func(id string) { c.want(0, 200, "", "POST "+x.lock+"/leases/"+id+"/release", "") }
			first, served := c.want(0, 200, "", acquire, "").id(), make(chan int, 3)
			var waiters sync.WaitGroup
			for n := range cap(served) {
				waiters.Go(func() {
					time.Sleep(time.Duration(n) * 10 * time.Second)
					p := problem{Place: "0"}
					for node := n; ; node += x.step {
						r := c.do(node%len(c.handlers), acquire+"&wait=25s&keep_place&place="+p.Place, "", keyed(fmt.Sprint(x, n))...)
						if r.status == 200 {
							served <- n
							release(r.id())
							return
						}
						if err := json.Unmarshal([]byte(r.body), &p); err != nil || r.status != 409 {
							c.t.Errorf("a poll got %d %s", r.status, r.body)
							return
						}
						time.Sleep(300 * time.Millisecond)
					}
				})
			}
			time.Sleep(x.releaseAt)
			release(first)
			start := time.Now()
			waiters.Wait()
			close(served)
			var order []int
			for n := range served {
				order = append(order, n)
			}
			if d := time.Since(start); !slices.Equal(order, []int{0, 1, 2}) || d > 500*time.Millisecond {
				c.t.Errorf("%+v: the waiters were served in the order %v within %v", x, order, d)
			}
		}
	})
}

// A place that its waiter does not use again ends, although the server's other waiters are alive.
func TestUnusedPlaceEnds(t *testing.T) {
	withCluster(t, []*kind{lockKind}, func(c *cluster) {
		first := c.want(0, 200, "", "POST locks/c/acquire", "").id()
		c.want(0, 409, `"place":"`, "POST locks/c/acquire?wait=1s&keep_place", "")
		c.want(0, 200, "", "POST locks/c/leases/"+first+"/release", "")
		c.want(0, 200, "", "POST locks/c/acquire?wait=1500ms", "")
		for _, invalid := range []string{"1", "18446744073709551615"} { // Each gets a new place.
			if r := c.want(0, 409, `"place":"`, "POST locks/c/acquire?wait=1s&keep_place&place="+invalid, ""); strings.Contains(r.body, `"place":"1844674407`) {
				c.t.Errorf("the place %s has become %s", invalid, r.body)
			}
		}
	})
}
