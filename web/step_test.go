package web

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"
)

// takeClaim claims a job below a path, and returns the path of its lease and the query of its steps, which ends with "step=".
func (c *cluster) takeClaim(source string) (claim, query string) {
	var job logJob
	_ = json.Unmarshal([]byte(c.want(0, 200, "", "POST "+source+"/take", "").body), &job)
	claim = source + "/jobs/" + job.ID
	if !job.Time.IsZero() {
		query = "item_time=" + url.QueryEscape(job.Time.Format(time.RFC3339Nano)) + "&"
	}
	return claim, query + "claim=" + claim + "&step="
}

func TestStepRetryGetsFirstResponse(t *testing.T) {
	withCluster(t, []*kind{logKind, mapKind, queueKind, listKind, setKind, cellKind, onceKind}, func(c *cluster) {
		c.want(0, 200, "", "POST logs/c", "1")
		one, nine := "If-Match "+etagOf("1"), "If-Match "+etagOf("9")
		writes := []struct {
			status                int
			request, body, header string
		}{
			{200, "POST lists/c/pop?", "", ""}, // The collections have no types yet.
			{200, "DELETE maps/c?key=a&", "", ""},
			{200, "POST maps/c/txn?", `{"if": [{"key": "a", "absent": true}], "delete": ["b"]}`, ""},
			{200, "PUT maps/c?key=a&", "1", "If-None-Match *"},
			{412, "PUT maps/c?key=a&", "2", nine},
			{200, "PUT maps/c?key=a&", "2", one},
			{200, "POST maps/c/add?key=a&", "2", ""},
			{412, "POST maps/c/txn?", `{"if": [{"key": "a", "value": 9}], "delete": ["a"]}`, ""},
			{200, "DELETE maps/c?key=a&", "", "If-Match *"},
			{200, "POST maps/c/clear?", "", ""},
			{404, "PUT lists/c/0?", "1", ""},
			{200, "POST lists/c?", "1", ""},
			{412, "PUT lists/c/0?", "2", nine},
			{200, "PUT lists/c/0?", "2", one},
			{200, "PUT lists/c/0?", "3", "If-Match *"},
			{200, "POST lists/c/pop?", "", ""},
			{200, "PUT sets/c?key=a&", "", ""},
			{200, "PUT onces/c?", "1", ""},
			{200, "PUT cells/c?", "2", "If-None-Match *"},
			{200, "PUT cells/c?", "1", "If-Match *"},
			{200, "PUT queues/c?key=b&", "1", "If-None-Match *"},
			{412, "DELETE cells/c?", "", nine},
			{200, "DELETE cells/c?", "", one},
			{200, "POST queues/c?", "1", ""},
			{200, "PUT queues/c?key=a&unique&", "1", ""},
			{200, "PUT queues/c?key=a&unique&", "2", ""},
			{200, "PUT queues/c?key=a&", "2", one},
			{200, "POST queues/c/jobs/bulk/delete?", `{"keys": ["a"]}`, ""},
			{412, "POST logs/c?if_next=3&", "1", ""},
			{200, "POST logs/c?if_next=2&", "1", ""},
		}
		var first []string
		changed := []string{"maps/c?key=a", "cells/c"}
		for attempt := range 2 {
			claim, query := c.takeClaim("logs/c/workers/w")
			for i, w := range writes {
				headers := append(strings.Fields(w.header), valuesHeader, "json", "Content-Type", "application/json")
				if attempt == 1 && len(w.body) == 1 {
					w.body = "7" // A retry may compute another value.
				}
				body := c.want(attempt*outsider, w.status, "", fmt.Sprint(w.request, query, i), w.body, headers...).body
				first = append(first, body)
				got := strings.Replace(body, `,"duplicate":true`, "", 1)
				if got != first[i] || attempt == 1 && w.status == 200 && got == body {
					c.t.Errorf("%v: the first response is %s, and attempt %d got %s", w, first[i], attempt, body)
				}
			}
			c.want(0, 200, "", "POST "+claim+"/snooze", "")
			c.want(0, 200, `"value":`+[]string{"null", "9"}[attempt], "POST lists/c/pop", "")
			c.want(0, 200, "", "POST lists/c", "9")
			for _, path := range changed {
				c.want(0, 200, `"value":`+[]string{"null", "9"}[attempt], "PUT "+path, "9")
			}
		}
	})
}

func TestStepRetryWithOtherKeys(t *testing.T) {
	withCluster(t, []*kind{mapKind, queueKind}, func(c *cluster) {
		c.want(0, 200, "", "POST queues/c", "1")
		claim, query := c.takeClaim("queues/c")
		c.want(0, 200, "", "POST maps/c/add?key=ann&"+query+"pay", "1")
		c.want(0, 200, "", "POST "+claim+"/snooze", "")
		_, query = c.takeClaim("queues/c")
		for _, strict := range []string{"", "strict=false&", "strict&"} {
			c.want(0, 409, `"step_reused":true`, "POST maps/c/add?key=bob&"+strict+query+"pay", "1")
		}
		c.want(0, 400, `"field":"repeated"`, "POST maps/c/add?key=ann&repeated=true&"+query+"pay", "1")
	})
}

func TestStepUpdate(t *testing.T) {
	withCluster(t, []*kind{mapKind, queueKind}, func(c *cluster) {
		c.want(0, 200, "", "POST queues/c", "1")
		c.want(0, 200, "", "POST maps/c/add?key=n", "1")
		_, query := c.takeClaim("queues/c")
		update := "PUT maps/c?key=n&update&" + query + "a"
		c.want(0, 400, `"field":"update"`, update, "2")
		c.want(0, 412, "", update, "2", "If-None-Match", "*")
		c.want(0, 412, "", update, "null", "If-Match", `"none"`)
		c.want(0, 200, `"value":2`, update, "2", "If-Match", etagOf("1"))
		c.want(1, 200, `"value":2`, update, "3", "If-Match", etagOf("2"))
		c.want(1, 200, `"value":2`, update, "null", "If-Match", `"none"`)
	})
}

func TestStepChecksItsClaim(t *testing.T) {
	withCluster(t, []*kind{logKind, mapKind, queueKind}, func(c *cluster) {
		const add = "POST maps/c/add?key=n&"
		c.want(0, 200, "", "POST queues/c", "1")
		claim, query := c.takeClaim("queues/c")
		for _, invalid := range []string{
			query, query + strings.Repeat("x", 257), query + "a&source=s", query + "a&first_offset=1", "claim=" + claim, "item_time=x",
			"step=a&claim=", "step=a&claim=maps/c", "step=a&claim=logs/c/workers/w/jobs/1.x", "step=a&claim=logs/c/cursors/r/leases/x",
			"step=a&claim=logs/c/workers/w/jobs/1.x&item_time=1969-12-31T00:00:00Z",
		} {
			c.want(0, 400, `"effect":"none"`, add+invalid, "1")
		}
		c.want(0, 409, `"effect":"none"`, add+"step=a&claim=queues/c/jobs/1.x", "1")
		c.want(0, 409, `"effect":"none"`, add+"step=a&item_time=2000-01-01T00:00:00Z&claim="+strings.Replace(claim, "queues/c", "logs/c/workers/w", 1), "1")
		token := c.withScopes()
		c.want(outsider, 403, "consume:queue/c", add+query+"a", "1", token("write:map/c")...)
		c.want(outsider, 200, `"value":1,`, add+query+"a", "1", token("write:map/c consume:queue/c")...)
		id := c.want(0, 200, `"stable_id"`, "POST "+claim+"/stable-id", "").body
		c.want(0, 200, "", "POST "+claim+"/snooze", "")
		claim, _ = c.takeClaim("queues/c")
		c.want(1, 200, id, "POST "+claim+"/stable-id", "")
		c.want(0, 409, `"effect":"none"`, add+query+"b", "1")
	})
}

// The first outcome of a step may hold the entry of another producer.
func TestStepHidesReplacedEntryFromProducer(t *testing.T) {
	withCluster(t, []*kind{logKind, queueKind}, func(c *cluster) {
		c.want(0, 200, "", "PUT queues/c?key=k", `"private"`)
		c.want(0, 200, "", "POST logs/c", "1")
		_, query := c.takeClaim("logs/c/workers/w")
		token := c.withScopes()("produce:queue/c consume:log/c")
		for range 2 {
			c.want(outsider, 200, `"value":null`, "PUT queues/c?key=k&"+query+"a", `"new"`, token...)
		}
		if body := c.want(outsider, 409, "step_reused", "POST queues/c?"+query+"a", `"new"`, token...).body; strings.Contains(body, "private") {
			c.t.Errorf("a push with another key got %s", body)
		}
	})
}
