package web

import (
	"strings"
	"testing"
)

func TestLogRetentionAndTrim(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		item := `"` + strings.Repeat("x", 1000) + `"`
		c.want(outsider, 200, `"ok":true`, "PATCH logs/c/retention", `{"keep_bytes": 2500, "keep_unread": true}`)
		c.want(outsider, 200, `"ok":true`, "PATCH logs/c/retention?initial", `{"keep_bytes": 1, "keep_for_ms": 3600000, "keep_unread": false}`)
		c.want(outsider, 200, `"keep_bytes":2500,"keep_for_ms":3600000,`, "GET logs/c", "")
		c.want(outsider, 200, `"keep_unread":true`, "GET logs/c", "")
		c.want(0, 200, "", "POST logs/c/cursors/audit/seek?to=oldest", "")
		c.want(0, 200, `"last":2`, "POST logs/c/batch", "["+item+","+item+"]")
		c.want(outsider, 507, `\"audit\" has not committed offset 1","effect":"none","log_full":true`, "POST logs/c", item, keyed("k")...)
		c.once(200, `"ok":true`, "POST logs/c/trim?before=2", "")
		c.want(outsider, 200, `"first":3`, "POST logs/c", item, keyed("k")...)
		c.want(1, 410, `"lost":1,"oldest":2`, "GET logs/c/items?from=1", "")

		for _, body := range []string{"", "{}", `{"keep_bytes": -1}`, `{"keep_for_ms": 9223372036855}`, `{"keep_for": 1}`, `{"keep_unread": 1}`} {
			c.want(outsider, 400, `"effect":"none"`, "PATCH logs/c/retention", body)
		}
		for _, query := range []string{"", "?before=5", "?before=yesterday"} {
			c.want(outsider, 400, `"effect":"none"`, "POST logs/c/trim"+query, "")
		}
	})
}

func TestLogInitialLimitReplacesDefault(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		c.want(0, 200, "", "POST logs/c", "1")
		c.want(outsider, 200, `"max_bytes":1073741824`, "GET logs/c?strong", "")
		c.want(outsider, 200, "", "PATCH logs/c/retention?initial", `{"keep_bytes": 2500}`)
		c.want(outsider, 200, `"keep_bytes":2500,`, "GET logs/c?strong", "")
	})
}

func TestLogExistingConsumer(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		c.want(0, 200, "", "POST logs/c/batch", "[1, 2]")
		for _, x := range []struct{ consumer, action, body string }{
			{"cursors/a", "acquire", ""},
			{"workers/b", "take", ""},
			{"workers/c", "jobs/batch", `{"worker": "w", "take": [1]}`},
		} {
			request := "POST logs/c/" + x.consumer + "/" + x.action + "?existing"
			c.want(outsider, 404, "was deleted", request, x.body)
			c.want(outsider, 404, "", "GET logs/c/"+x.consumer+"?strong", "")
			c.want(0, 200, "", "POST logs/c/"+x.consumer+"/seek?to=oldest", "")
			c.want(outsider, 200, `"offset":1`, request, x.body)
		}
	})
}

func TestLogConditionalAppend(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		c.once(200, `{"first":1,"last":2}`, "POST logs/c/batch?if_next=1", "[1, 2]")
		c.want(outsider, 412, `"effect":"none","next":3`, "POST logs/c?if_next=2&source=s&sequence=1", "3")
		c.want(outsider, 200, `{"first":3,"last":3}`, "POST logs/c?if_next=3&source=s&sequence=1", "3")
		c.want(0, 200, `{"first":3,"last":3,"duplicate":true}`, "POST logs/c?if_next=3&source=s&sequence=1", "3")
	})
}

func TestLogKeyStopsAtDeadLetter(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const group = "logs/c/workers/billing"
		c.want(0, 200, "", "POST logs/c/batch", `[{"k": 1}, {"k": 1}]`)
		c.want(0, 400, "ordered", "POST "+group+"/take?stop_at_dead_letter", "")
		job := c.want(outsider, 200, `"offset":1`, "POST "+group+"/take?order_by=k&stop_at_dead_letter", "").id()
		c.want(1, 200, "", "POST "+group+"/jobs/"+job+"/fail?permanent", `"invalid"`)
		c.want(outsider, 204, "", "POST "+group+"/take", "")
		c.want(outsider, 200, `retried or purged","stop_at_dead_letter":true`, "GET "+group+"?strong", "")
		c.want(outsider, 200, "", "POST "+group+"/jobs/failed/purge", "")
		c.want(outsider, 200, `"offset":2`, "POST "+group+"/take", "")
	})
}
