package web

import (
	"strings"
	"testing"
	"time"
)

// A collection that was never written can be read, cleared and deleted from, and stays without types.
func TestEmptyCollections(t *testing.T) {
	withCluster(t, []*kind{mapKind, setKind, listKind, cellKind, queueKind}, func(c *cluster) {
		for _, node := range []int{0, outsider} {
			for _, request := range []string{
				"POST maps/c/clear", "DELETE maps/c?key=k", "POST sets/c/clear", "DELETE sets/c?key=k", "POST lists/c/clear", "POST lists/c/pop",
				"DELETE cells/c", "POST queues/c/clear", "DELETE queues/c?key=k", "POST queues/c/retry?key=k",
			} {
				c.want(node, 200, `"ok":false`, request, "")
			}
			for _, path := range []string{"maps/c?prefix=a&after=b", "sets/c", "lists/c", "queues/c"} {
				c.want(node, 200, `[]`, "GET "+path, "")
			}
			for _, path := range []string{"maps/c?key=k", "sets/c?key=k", "lists/c/0", "cells/c", "queues/c?key=k"} {
				c.want(node, 404, `"field":`, "GET "+path, "")
			}
			c.want(node, 204, "", "POST queues/c/take", "")
			c.want(node, 200, `"ok":true`, "POST maps/c/txn", `{"if":[{"key":"a","absent":true}],"delete":["a"]}`)
			c.want(node, 412, `"key":"a"`, "POST maps/c/txn", `{"if":[{"key":"a","value":1}]}`)
		}
		c.want(outsider, 200, "", "PUT maps/c?key=k", "1.5")
		c.want(0, 200, `{"value":1.5,"ok":true`, "DELETE maps/c?key=k", "")
	})
}

func TestTransactions(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		c.want(outsider, 200, `"ok":true`, "POST maps/c/txn", "\ufeff"+`{"put":[{"key":"a","value":{"n":1}},{"key":"b","value":null,"ttl":"5s"}]}`)
		c.want(0, 412, `"key":"b"`, "POST maps/c/txn", `{"if":[{"key":"b","absent":true}],"delete":["a"]}`)
		c.want(0, 200, `"ok":true`, "POST maps/c/txn", `{"if":[{"key":"b","value":null},{"key":"a","value":{ "n": 1 }}],"put":[{"key":"c","value":3}]}`)
		for body, problem := range map[string]string{
			``:                      "one JSON object",
			`{} {}`:                 "one JSON object",
			`{"puts":[]}`:           `unknown field \"puts\"`,
			`{"if":[{"key":"a"}]}`:  `"field":"if[0]"`,
			`{"put":[{"key":"a"}]}`: `"field":"put[0]"`,
			`{"put":[{"key":"a","value":1,"ttl":"5"}]}`:     "not a duration",
			`{"put":[{"key":"d","value":1}],"delete":[12]}`: "string",
		} {
			c.want(0, 400, problem, "POST maps/c/txn", body)
		}
		time.Sleep(6 * time.Second)
		c.want(1, 200, `{"entries":[{"key":"a","value":{"n":1}},{"key":"c","value":3}]`, "GET maps/c", "")
	})
}

func TestKeyedLocks(t *testing.T) {
	withCluster(t, []*kind{keyedLockKind}, func(c *cluster) {
		c.want(outsider, 200, `{"names":["c"]}`, "GET keyedlocks", "")
		lease := c.want(outsider, 200, "", "POST keyedlocks/c/acquire?key=a%2Fb", "").id()
		c.want(0, 200, "", "POST keyedlocks/c/acquire?key=b", "")
		c.want(1, 409, `the key \"a/b\" of the keyedlock \"c\" is held by`, "POST keyedlocks/c/acquire?key=a%2Fb&wait=1s", "")
		c.want(1, 200, `"next":"a/b"`, "GET keyedlocks/c?limit=1", "")
		c.want(1, 200, `{"holders":[{"key":"b",`, "GET keyedlocks/c?after=a%2Fb", "")
		c.want(2, 200, `"held":true`, "GET keyedlocks/c?key=a%2Fb", "")
		c.want(2, 200, lease, "POST keyedlocks/c/leases/"+lease+"/extend", "")
		c.want(0, 200, "", "POST keyedlocks/c/leases/"+lease+"/release", "")
		c.want(2, 200, `"held":false`, "GET keyedlocks/c?key=a%2Fb", "")
		c.want(0, 400, `"field":"key"`, "POST keyedlocks/c/k/acquire", "")
		c.want(0, 404, "query parameter key", "POST keyedlocks/c/acquire", "")
		c.want(0, 400, `"field":"key"`, "POST keyedlocks/c/acquire?key="+strings.Repeat("k", maxLockKey+1), "")
	})
}

// A job that always fails is retried with backoff, becomes a dead letter, and does not hold up other jobs.
func TestRetryPolicy(t *testing.T) {
	withCluster(t, []*kind{queueKind}, func(c *cluster) {
		c.want(outsider, 200, "", "PUT queues/c?key=bad", "1")
		fail := func(attempt string, backoff time.Duration) {
			r := c.want(0, 200, `"attempt":`+attempt, "POST queues/c/take?wait=1m", "")
			if r.took < backoff*7/10 || r.took > backoff*13/10+time.Second/2 {
				c.t.Errorf("attempt %s came after %v, want %v", attempt, r.took, backoff)
			}
			c.want(outsider, 200, "", "POST queues/c/jobs/"+r.id()+"/fail?backoff", `"broken"`)
		}
		fail("1", 0)
		c.want(0, 400, "MaxAttempts", "PUT queues/c/jobs/policy", `{"max_attempts":-1}`)
		c.want(0, 200, "", "PUT queues/c/jobs/policy", `{"max_attempts":3,"backoff":"10s"}`)
		c.want(1, 200, `{"max_attempts":3,"backoff":"10s","max_backoff":"5m0s","multiplier":2,"jitter":0.25}`, "GET queues/c/jobs/policy", "")
		fail("2", time.Second)
		fail("3", 20*time.Second)
		c.want(2, 200, `"state":"failed","attempts":3`, "GET queues/c?state=failed", "")
		c.want(2, 200, `"failed":1,`, "GET queues/c/jobs/stats", "")
		c.want(outsider, 200, `{"value":1,`, "POST queues/c/jobs/failed/retry", "")
		job := c.want(0, 200, `"attempt":1`, "POST queues/c/take", "").id()
		c.want(0, 200, "", "POST queues/c/jobs/"+job+"/fail?permanent", "")
		c.want(outsider, 200, `{"value":1,`, "POST queues/c/jobs/failed/purge", "")

		c.want(0, 200, `"ok":true`, "PUT queues/c?key=u&unique_for=1h", "1")
		c.want(1, 200, `"ok":false`, "PUT queues/c?key=u&unique", "2")
		c.want(2, 200, "", "POST queues/c/jobs/"+c.want(0, 200, `"value":1`, "POST queues/c/take", "").id()+"/done", "")
		c.want(1, 200, `"ok":false`, "PUT queues/c?key=u&unique_for=1h", "3")
	})
}
