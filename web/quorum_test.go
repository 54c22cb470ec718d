package web

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestReadsAreLinearizable(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		for i := range 40 {
			value := strconv.Itoa(100 + i)
			c.want(i%4, 200, "", "PUT maps/c?key=k", value)
			if r := c.want((i+1+i/4)%4, 200, value, "GET maps/c?key=k", ""); r.header.Get(staleHeader) != "" {
				c.t.Errorf("read %d is marked as stale", i)
			}
			if r := c.want(i%4, 200, value, "GET maps/c?key=k&strong=false", ""); r.header.Get(staleHeader) != "" {
				c.t.Errorf("read %d is marked as stale although there is a quorum", i)
			}
		}
		if groups := c.Node(outsider).Status().Groups; len(groups) > 0 {
			c.t.Errorf("the node without replicas has joined %d groups", len(groups))
		}
	})
}

// A server without a quorum lets clients fail over quickly, and serves stale reads to those that accept them.
func TestWithoutQuorum(t *testing.T) {
	withCluster(t, []*kind{mapKind, queueKind, lockKind}, func(c *cluster) {
		const limit = 3 * time.Second
		servers := []int{0, outsider}
		c.want(0, 200, "", "PUT maps/c?key=k", "1")
		c.want(0, 200, "", "POST locks/c/acquire?lease=1h", "")
		var pending sync.WaitGroup
		for _, node := range servers {
			if err := Ready(c.t.Context(), c.handlers[node]); err != nil {
				c.t.Errorf("node %d: %v", node, err)
			}
			for request, last := range map[string]string{
				"POST queues/c/take?wait=5m":   `{"status":503,`,
				"POST locks/c/acquire?wait=5m": `{"status":503,`,
				"GET follow?of=maps/c":         `"kind":"ready"`,
			} {
				pending.Go(func() {
					r := c.want(node, 200, last, request, "", heartbeatHeader, "500ms")
					if r.took < 10*time.Second || r.took > 10*time.Second+limit {
						c.t.Errorf("node %d: %s ended after %v", node, request, r.took)
					}
				})
			}
		}
		time.Sleep(10 * time.Second)
		c.Partition(servers)
		pending.Wait()
		time.Sleep(5 * time.Second) // An idle group takes longer to notice the partition.
		c.want(1, 200, "", "PUT maps/c?key=k", "2")
		c.want(1, 200, "", "PUT maps/c?key=new", "2")

		for _, node := range servers {
			for _, request := range []string{"GET maps/c?key=k", "GET maps/c?key=new", "GET maps/c", "GET maps/c?key=k&strong", "PUT maps/c?key=k", "POST queues/c/take"} {
				if r := c.want(node, 503, `"effect":"none"`, request, "3"); r.took > 2*time.Second || !strings.Contains(r.body, "is offline") {
					c.t.Errorf("node %d: %s took %v: %s", node, request, r.took, r.body)
				}
			}
			c.want(node, 503, "", "GET follow?of=maps/c&heartbeat=1s", "")
			if r := c.want(node, 200, "1", "GET maps/c?key=k&strong=false", ""); r.took > time.Second || r.header.Get(staleHeader) != "true" {
				c.t.Errorf("node %d: a stale read took %v, and has the headers %v", node, r.took, r.header)
			}
			if err := Ready(c.t.Context(), c.handlers[node]); err == nil {
				c.t.Errorf("node %d is ready", node)
			}
			// A client that states a timeout waits for the quorum.
			pending.Go(func() { c.want(node, 200, "", fmt.Sprintf("PUT maps/c?key=%d&timeout=2m", node), "4") })
		}
		time.Sleep(3 * time.Second)
		c.Heal()
		pending.Wait()
		for _, node := range servers {
			c.want(node, 200, "2", "GET maps/c?key=k&strong", "")
		}

		// A node that has lost all peers stays unready after it has forgotten them.
		c.Partition([]int{outsider})
		time.Sleep(3 * time.Second)
		c.want(outsider, 503, "is offline", "GET maps/c?key=k", "")
		time.Sleep(3 * time.Minute)
		if err := Ready(c.t.Context(), c.handlers[outsider]); err == nil {
			c.t.Error("the isolated node is ready")
		}
	})
}

// The failure of a member is invisible to the clients of the other servers.
func TestLeaderFailure(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		sum := 0
		for victim := range outsider {
			for round := range 2 {
				for _, node := range []int{(victim + 1) % outsider, outsider} {
					sum++
					c.want(node, 200, fmt.Sprintf(`{"value":%d,`, sum), "POST maps/c/add?key=k", "1", keyed(strconv.Itoa(sum))...)
				}
				if round == 0 {
					c.Kill(victim)
				}
			}
			c.Restart(victim)
			time.Sleep(15 * time.Second)
		}
	})
}

// Without a quorum, every route responds by the end of its wait or its timeout.
func TestWaitAndTimeoutWithoutQuorum(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withCluster(t, kinds, func(c *cluster) {
		const limit = 3 * time.Second
		placeholder := regexp.MustCompile(`{\w+}`)
		sendAll := func(late time.Duration, params ...param) {
			var pending sync.WaitGroup
			for _, r := range routes() {
				for _, p := range params {
					if r.kind == nil || !slices.Contains(r.params, p) {
						continue
					}
					path, query := r.path, fmt.Sprintf("?%s=%v", p.name, limit)
					if keyed := r.urlPath(); keyed != path {
						path, query = keyed, query+"&key=1"
					}
					request := r.method + " " + placeholder.ReplaceAllString(strings.TrimPrefix(path, "api/"), "c") + query
					for _, node := range []int{0, outsider} {
						pending.Go(func() {
							got := c.do(node, request, "1")
							if got.took > limit+late || r.claims && (got.status != 503 || got.took < limit) {
								c.t.Errorf("node %d: %s: got %d after %v: %s", node, request, got.status, got.took, got.body)
							}
						})
					}
				}
			}
			pending.Wait()
		}
		for _, k := range kinds {
			c.do(0, "GET "+k.path+"/c", "")
			c.do(outsider, "GET "+k.path+"/c", "")
		}
		c.Partition([]int{0, outsider})
		sendAll(probeInterval+probeTimeout, waitParam) // The servers have not detected the outage yet.
		time.Sleep(10 * time.Second)
		sendAll(0, waitParam)
		sendAll(0, timeoutParam)
	})
}

// A server that has started before the other nodes reports an outage instead of missing names, and lets an EventSource
// reconnect.
func TestServerWithoutPeers(t *testing.T) {
	withCluster(t, []*kind{queueKind}, func(c *cluster) {
		c.want(outsider, 404, "no node has a queue", "POST queues/other/take", "")
		c.Partition([]int{outsider})
		c.Kill(outsider)
		c.Restart(outsider)
		for _, request := range []string{"POST queues/c/take", "GET follow?of=queues/c", "POST functions/f", "POST streams/s"} {
			c.want(outsider, 503, "is reachable", request, "")
		}
		const accept, events = "Accept", "text/event-stream"
		for _, request := range []string{"GET follow?of=queues/c", "GET logs/c/tail?from=next"} {
			c.want(outsider, 200, retryField, request, "", accept, events)
			c.want(outsider, 503, "is reachable", request+"&heartbeat=1s", "", accept, events)
		}
		c.want(outsider, 400, "", "GET follow", "", accept, events)

		// The same applies to a failure before the request reaches its route.
		c.Node(outsider).Close()
		c.want(outsider, 200, `: {"code":"unavailable"`, "GET follow?of=queues/c", "", accept, events)
	})
}

// A write to a starting collection keeps waiting if wasOnline is set before the write notices connectTimeout. This happens
// when the collection comes online at that instant. The test sets the flag itself to force the order.
func TestWriteWaitsForStartingCollection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		node := testnet.Simulated(t, 1).Node(0)
		delay := collections.WithGroup(groups.WithConsensus(groups.Consensus{BootstrapDelay: connectTimeout + time.Millisecond}))
		must[*collections.Map[string, int]](t)(collections.NewMap[string, int](node, "m", delay))
		h := quietHandler(node).(*server)
		cached := valueOf[*cachedCollection](t)(h.handles.get(t.Context(), mapKind, "m"))
		defer h.handles.put(cached)
		time.AfterFunc(connectTimeout-time.Millisecond, func() { cached.wasOnline.Store(true) })
		wantResponse(t, h, localRequest("PUT", "/api/maps/m?key=k", "1"), 200, "")
	})
}
