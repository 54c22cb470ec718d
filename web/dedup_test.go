package web

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestMapWritesRepeatAtAnyServer(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.once(200, `{"value":0,"ok":false`, "POST maps/c/clear", "")
		c.once(200, `{"value":null,"ok":false`, "DELETE maps/c?key=a", "")
		c.once(412, "", "DELETE maps/c?key=a", "", "If-Match", "*")
		c.once(200, `{"value":5,"ok":false`, "POST maps/c/add?key=a", "5")
		c.once(200, `{"value":6,"ok":true`, "PUT maps/c?key=a", "6", "If-Match", c.etag("maps/c?key=a"))
		c.once(200, `{"value":7,"ok":true`, "PUT maps/c?key=a", "7", "If-Match", "*")
		c.once(412, "", "PUT maps/c?key=a", "8", "If-Match", etagOf("6"))
		c.once(412, "", "PUT maps/c?key=a", "8", "If-None-Match", "*")
		c.once(200, `{"value":7,"ok":true`, "DELETE maps/c?key=a", "", "If-Match", "W/"+etagOf("7"))
		c.once(200, `{"value":1,"ok":true`, "PUT maps/c?key=a", "1", "If-None-Match", "*")
		c.once(200, `"ok":true`, "POST maps/c/txn", `{"if":[{"key":"a","value":1},{"key":"b","absent":true}],"put":[{"key":"b","value":2}],"delete":["a"]}`)
		c.once(412, `"field":"if","key":"a"`, "POST maps/c/txn", `{"if":[{"key":"b","value":2},{"key":"a","value":1}],"delete":["b"]}`)
		c.want(1, 200, `{"entries":[{"key":"b","value":2}]`, "GET maps/c", "")

		// A delayed attempt of a write that has failed does not take effect when its condition holds later on.
		late := keyed("late", "If-Match", etagOf("3"))
		c.want(0, 412, "", "PUT maps/c?key=b", "4", late...)
		c.want(0, 200, "", "PUT maps/c?key=b", "3")
		c.want(1, 412, "", "PUT maps/c?key=b", "4", late...)
		c.want(2, 422, `"field":"Idempotency-Key"`, "PUT maps/c?key=b", "5", late...)

		first := c.want(0, 200, `"value":13`, "POST maps/c/add?key=b", "10", idempotencyKeyHeader, "bare")
		for _, node := range []int{0, outsider} {
			c.Close(node)
			c.Restart(node)
			time.Sleep(15 * time.Second)
			c.want(node, 200, first.body, "POST maps/c/add?key=%62&timeout=9s", "10", idempotencyKeyHeader, "bare")
		}
		c.want(1, 200, first.body, "POST maps/c/add?key=b", "10", idempotencyKeyHeader, "bare", serverHeader, c.handlers[1].(*server).id)
	})
}

func TestOtherWritesRepeatAtAnyServer(t *testing.T) {
	withCluster(t, []*kind{listKind, cellKind, queueKind}, func(c *cluster) {
		c.once(200, `"ok":false`, "POST lists/c/pop", "")
		c.once(404, `"field":"position"`, "DELETE lists/c/0", "")
		c.once(200, `"ok":true`, "POST lists/c", `"a"`)
		c.once(200, `{"value":"a","ok":true`, "PUT lists/c/0", `"b"`, "If-Match", etagOf(`"a"`))
		c.once(200, `{"value":"b","ok":true`, "DELETE lists/c/0", "", "If-Match", etagOf(`"b"`))
		c.once(200, `{"value":1,"ok":true`, "PUT cells/c", "1", "If-None-Match", "*")
		c.once(200, `{"value":2,"ok":true`, "PUT cells/c", "2", "If-Match", etagOf("1"))
		c.once(200, `{"value":2,"ok":true`, "DELETE cells/c", "", "If-Match", etagOf("2"))
		c.once(200, `{"value":null,"ok":true`, "PUT queues/c?key=k", "1", "If-None-Match", "*")
		c.once(200, `{"value":1,"ok":true`, "PUT queues/c?key=k", "2", "If-Match", etagOf("1"))
		c.once(200, `{"value":2,"ok":true`, "DELETE queues/c?key=k", "", "If-Match", etagOf("2"))
		c.once(200, `"key":"`, "POST queues/c", "3")
		c.want(0, 200, `"ready":1,`, "GET queues/c/jobs/stats", "")
	})
}

func TestLeasesRepeatAtAnyServer(t *testing.T) {
	withCluster(t, []*kind{queueKind, lockKind, keyedLockKind}, func(c *cluster) {
		c.want(0, 200, "", "PUT queues/c?key=a", "1")
		c.want(0, 200, "", "PUT queues/c?key=b", "2")
		job := c.once(200, `"key":"a"`, "POST queues/c/take", "").id()
		c.once(200, `"ok":true`, "POST queues/c/jobs/"+job+"/done", "")
		c.once(409, "unknown job", "POST queues/c/jobs/"+job+"/return", "")
		job = c.want(0, 200, `"key":"b"`, "POST queues/c/take", "", keyed("used")...).id()
		c.once(200, `"ok":true`, "POST queues/c/jobs/"+job+"/fail?permanent", `"broken"`)
		c.want(1, 409, "use a new key", "POST queues/c/take", "", keyed("used")...)

		for _, acquire := range []string{"POST locks/c/acquire", "POST keyedlocks/c/acquire?key=k"} {
			lock, _, _ := strings.Cut(acquire, "/acquire")
			lease := c.once(200, `"token":`, acquire, "").id()
			if r := c.want(1, 409, "is held by", acquire, "", keyed("next")...); r.header.Get(idempotencyHeader) != "" {
				c.t.Error("a busy lock has used up the key")
			}
			c.once(200, `"ok":true`, lock+"/leases/"+lease+"/release", "")
			c.once(409, "the lock is lost", lock+"/leases/"+lease+"/release", "")
			c.want(2, 200, `"token":`, acquire, "", keyed("next")...)
		}
	})
}

// Attempts that wait at all servers at once get the same job and the same lease.
func TestConcurrentAttemptsShareTheGrant(t *testing.T) {
	withCluster(t, []*kind{queueKind, lockKind}, func(c *cluster) {
		lease := c.want(0, 200, "", "POST locks/c/acquire", "").id()
		var ids [2][4]string
		var attempts sync.WaitGroup
		for i, path := range []string{"queues/c/take", "locks/c/acquire"} {
			for node := range c.handlers {
				attempts.Go(func() {
					r := c.want(node, 200, "", fmt.Sprintf("POST %s?wait=%ds", path, 20+node), "", keyed("k")...)
					ids[i][node] = r.id()
					if r.took > 6*time.Second {
						c.t.Errorf("%s took %v at node %d", path, r.took, node)
					}
				})
			}
		}
		time.Sleep(2 * time.Second)
		c.want(1, 200, "", "PUT queues/c?key=a", "1") // declares the types
		c.want(1, 200, "", "POST locks/c/leases/"+lease+"/release", "")
		attempts.Wait()
		for _, all := range ids {
			if all != [4]string{all[0], all[0], all[0], all[0]} {
				c.t.Errorf("the attempts got %q", all)
			}
		}
	})
}

// The leases of requests without a key outlive the server.
func TestPlainRequests(t *testing.T) {
	withCluster(t, []*kind{queueKind, lockKind}, func(c *cluster) {
		c.want(0, 200, "", "PUT queues/c?key=a", "1", idempotencyKeyHeader, "pinned", serverHeader, c.handlers[0].(*server).id)
		c.want(0, 200, "", "PUT queues/c?key=b", "1")
		c.want(0, 200, "", "PUT queues/c?key=c", "1")
		job := "POST queues/c/jobs/" + c.want(outsider, 200, `"key":"a"`, "POST queues/c/take?lease=1m", "").id()
		lease := "POST locks/c/leases/" + c.want(outsider, 200, "", "POST locks/c/acquire?lease=1m", "").id()
		c.Close(outsider)
		time.Sleep(30 * time.Second)
		c.want(0, 409, "is held by", "POST locks/c/acquire", "")
		c.want(1, 200, "", lease+"/extend?lease=1s", "", serverHeader, "another")
		if r := c.want(2, 200, "", "POST locks/c/acquire?wait=1m", ""); r.took < time.Second+lockGrace-100*time.Millisecond || r.took > 5*time.Second {
			c.t.Errorf("the lock was free after %v", r.took)
		}
		c.want(1, 409, "the lock is lost", lease+"/release", "")
		c.want(1, 200, "", job+"/extend", "")
		c.want(2, 200, "", job+"/return", "")
		job = "POST queues/c/jobs/" + c.want(0, 200, `"attempt":2`, "POST queues/c/take", "").id()
		c.want(1, 200, "", job+"/snooze", "")
		job = "POST queues/c/jobs/" + c.want(0, 200, `"attempt":2`, "POST queues/c/take", "").id()
		c.want(2, 200, "", job+"/done", "")
		c.want(2, 409, "unknown job", "POST queues/c/jobs/nonsense/done", "")
		c.want(0, 200, `{"managed":true,"ready":2,`, "GET queues/c/jobs/stats", "")
		c.want(0, 400, `"pin":true`, "POST functions/f", "", keyed("k")...)
		c.want(0, 400, `"pin":true`, "POST streams/s", "1", keyed("k")...)
		c.want(0, 400, `"field":"Idempotency-Key"`, "POST queues/c/clear", "", idempotencyHeader, replicated)
	})
}

// A key is stored in the collection, whatever its form and whichever other headers the request has or lacks.
func TestBareKeyAppliesOnceAtAnyServer(t *testing.T) {
	for name, headers := range map[string][]string{
		"UUID without User-Agent": {idempotencyKeyHeader, "0b1f6e0c-4c5d-4f7e-8a9b-0c1d2e3f4a5b"},
		"hexadecimal from fetch":  {idempotencyKeyHeader, strings.Repeat("0f", 16), "User-Agent", "node", "Accept-Language", "*"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, []*kind{mapKind}, func(c *cluster) {
				for _, node := range []int{0, 1, outsider} {
					c.want(node, 200, `{"value":5,`, "POST maps/c/add?key=a", "5", headers...)
				}
				c.want(2, 200, `[{"key":"a","value":5}]`, "GET maps/c?strong", "")
			})
		})
	}
}

// After an outage, the repetition of a pinned write gets the outcome from the collection instead of the first error.
func TestPinnedWriteRepeatsAfterUnknownOutcome(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		server := c.want(0, 200, "", "PUT maps/c?key=n", "1").header.Get(serverHeader)
		pinned := []string{idempotencyKeyHeader, "add", serverHeader, server}
		c.Partition([]int{0}, []int{1, 2, outsider})
		c.want(0, 503, `"effect":"unknown"`, "POST maps/c/add?key=n", "1", pinned...)
		c.Heal()
		time.Sleep(time.Minute)
		for range 2 {
			c.want(0, 200, `"value":2,`, "POST maps/c/add?key=n", "1", pinned...)
		}
	})
}
