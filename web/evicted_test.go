package web

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A push to a full queue fails unless it asks for an eviction.
func TestPushToFullQueue(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "q", collections.Bounded(1)))
		c := serve(t, gateway)
		c.want(200, `"ok":false`, "PUT", "api/queues/q?key=a", "1")
		c.want(429, "no room", "PUT", "api/queues/q?key=b&priority=1", "2")
		c.want(429, "no room", "PUT", "api/queues/q?key=b&delay=1h", "2", "If-None-Match", "*")
		c.want(429, "no room", "POST", "api/queues/q", "2")
		c.want(200, `"value":"1","ok":true`, "PUT", "api/queues/q?key=a", "1")
		c.want(200, `"evicted":true,"evicted_key":"b"`, "PUT", "api/queues/q?key=b&evict", "2")
		c.want(200, `"key":"a"`, "POST", "api/queues/q/take?wait=10s", "")
		c.want(429, "the queue is full", "PUT", "api/queues/q?key=c&priority=1&evict", "3")
	})
}

// A result that cannot be stored makes a dead letter, which a unique job does not replace.
func TestUnstorableResultAndUniqueJob(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		c, _ := serveQueue(t, false)
		c.want(200, `"ok":true`, "PUT", "api/queues/q/jobs/policy", `{"result_ttl":"1h"}`)
		for status, result := range map[int]string{400: strings.Repeat("[", 200) + strings.Repeat("]", 200), 413: `"` + strings.Repeat("x", 4<<20) + `"`} {
			c.want(200, `"ok":true`, "PUT", "api/queues/q?key=a&unique", "1")
			_, path := c.takeJob()
			c.want(status, `"effect":"applied"`, "POST", path+"/complete", `{"result":`+result+`}`)
			c.want(409, `retry or remove the job \"a\"`, "PUT", "api/queues/q?key=a&unique", "1")
			c.want(200, `"ok":true`, "DELETE", "api/queues/q?key=a", "")
		}
	})
}
