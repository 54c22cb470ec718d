package web

import (
	"fmt"
	"testing"
)

func slotKey(sequence int) string {
	return fmt.Sprintf("%sname.%d.a%[2]d", slotKeyPrefix, sequence)
}

// slotted returns the headers of a write with a sequence number of one slot.
func slotted(sequence int, more ...string) []string {
	return append(more, idempotencyKeyHeader, slotKey(sequence), idempotencyHeader, inSlot, serverHeader, anyServer)
}

// onceInSlot is like once for a write with a slot.
func (c *cluster) onceInSlot(sequence, status int, part, request, body string, headers ...string) reply {
	c.t.Helper()
	first := c.want(outsider, status, part, request, body, slotted(sequence, headers...)...)
	if r := c.want(0, status, first.body, request, body, slotted(sequence, headers...)...); r.header.Get(idempotencyHeader) != replicated {
		c.t.Errorf("the response to %s is not marked as final", request)
	}
	return first
}

func TestSlotKeepsItsLatestOutcome(t *testing.T) {
	withCluster(t, []*kind{mapKind, queueKind}, func(c *cluster) {
		const add, reused = "POST maps/c/add?key=a", "slot was reused"
		c.onceInSlot(1, 200, `"value":1,`, add, "1")
		c.onceInSlot(3, 200, `"value":2,`, add, "1")
		c.want(1, 409, reused, add, "1", slotted(1)...)
		c.want(1, 409, reused, add, "1", idempotencyKeyHeader, slotKey(3)+"f", idempotencyHeader, inSlot) // a copy of the process
		c.want(1, 200, `"value":3,`, add, "1", slotted(2)...)                                             // an abandoned write
		c.want(2, 409, reused, add, "1", slotted(2)...)
		c.want(2, 400, "must have the form", add, "1", idempotencyKeyHeader, "k", idempotencyHeader, inSlot)

		c.onceInSlot(4, 200, `"value":4,`, "PUT maps/c?key=a", "4", "If-Match", etagOf("3"))
		c.onceInSlot(5, 412, "", "PUT maps/c?key=a", "5", "If-Match", etagOf("3"))
		c.onceInSlot(6, 412, "", "PUT maps/c?key=a", "5", "If-None-Match", "*")
		c.onceInSlot(7, 409, "used up", add, "9223372036854775807") // overflows

		c.want(0, 204, "", "POST queues/c/take", "", slotted(2)...)
		c.onceInSlot(1, 200, "", "POST queues/c", "1")
		job := c.onceInSlot(2, 200, `"value":1`, "POST queues/c/take", "").id()
		c.onceInSlot(3, 200, `"ok":true`, "POST queues/c/jobs/"+job+"/done", "")
		c.onceInSlot(4, 200, "", "POST queues/c", "2")
		c.want(1, 409, reused, "POST queues/c/take", "", slotted(2)...)
		c.want(1, 200, `"ready":1,`, "GET queues/c/jobs/stats", "")
	})
}

func TestTakeInSlotReportsLoss(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const take = "POST logs/c/workers/w/take"
		c.want(0, 204, "", take, "")
		c.trim()
		c.want(0, 410, `"lost":`, take, "", slotted(1)...)
		c.want(1, 410, `"lost":`, take, "", slotted(1)...)
		c.onceInSlot(2, 200, `"attempt":1`, take, "")
	})
}

func TestSlotOfPinnedRequests(t *testing.T) {
	withCluster(t, []*kind{mapKind}, func(c *cluster) {
		add := func(sequence, status int, part, amount string) {
			c.t.Helper()
			c.want(0, status, part, "POST maps/c/add?key=a", amount, idempotencyKeyHeader, slotKey(sequence), serverHeader, c.handlers[0].(*server).id)
		}
		add(1, 200, `"value":1,`, "1")
		add(2, 200, `"value":2,`, "1")
		add(2, 200, `"value":2,`, "1")
		add(3, 400, "", "{")
		add(1, 409, "slot was reused", "1")
	})
}
