package web

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A push to a full queue reports that its entry was evicted.
func TestPushToFullQueue(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "q", collections.Bounded(1)))
		c := serve(t, gateway)
		c.want(200, `"ok":false`, "PUT", "api/queues/q?key=a", "1")
		c.want(200, `"evicted":true`, "PUT", "api/queues/q?key=b", "2")
		c.want(200, `"key":"a"`, "POST", "api/queues/q/take?wait=10s", "")
		c.want(429, "the queue is full", "PUT", "api/queues/q?key=c&priority=1", "3")
	})
}
