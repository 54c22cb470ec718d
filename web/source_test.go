package web

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestWritesForAnItemTakeEffectOnce(t *testing.T) {
	withCluster(t, []*kind{logKind, mapKind, queueKind}, func(c *cluster) {
		take := func() (claim, query string) { return c.takeClaim("logs/c/workers/w") }
		c.want(0, 200, "", "POST logs/c/batch", "[1, 2]")
		c.want(0, 200, "", "POST maps/c/add?key=n", "1")
		claim, first := take()
		_, second := take()
		var keys [2]pushed
		for attempt, suffix := range []string{"}", `,"duplicate":true}`} {
			c.want(attempt, 200, `"last":3`+suffix, "POST logs/c?"+first+"copy", "1")
			r := c.want(attempt, 200, `"value":6,`, "POST maps/c/add?key=n&"+first+"fee", "5", keyed("ignored")...)
			if strings.Contains(r.body, "duplicate") != (attempt == 1) {
				c.t.Errorf("attempt %d: %s", attempt, r.body)
			}
			_ = json.Unmarshal([]byte(c.want(attempt, 200, "", "POST queues/c?"+first+"mail", `"x"`).body), &keys[attempt])
			c.want(0, 200, "", "POST "+claim+"/snooze", "")
			claim, first = take()
		}
		if keys[0].Key != keys[1].Key || !keys[1].Duplicate {
			c.t.Errorf("the pushes returned %+v", keys)
		}

		etag := c.etag("maps/c?key=n")
		c.want(1, 412, "", "PUT maps/c?key=n&"+first+"stale", "7", "If-Match", `"other"`)
		c.want(1, 200, `"ok":true`, "PUT maps/c?key=n&"+first+"swap", "7", "If-Match", etag)
		c.want(1, 200, `"ok":true`, "PUT maps/c?key=n&"+second+"swap", "8")
		c.want(2, 200, `"duplicate":true`, "PUT maps/c?key=n&"+first+"swap", "7", "If-Match", etag)
		c.want(2, 200, "8", "GET maps/c?key=n&strong", "")
		for _, request := range []string{"PUT maps/c?key=n&" + first, "PUT maps/c?key=n&step=a", "PUT maps/c?key=n&item=x&step=a", "PUT maps/c?key=n&item=x", "POST logs/c?source=s&sequence=1&" + first + "a"} {
			c.want(outsider, 400, `"effect":"none"`, request, "0")
		}
	})
}

func TestSourcesOverHTTP(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		for _, source := range "edcba" {
			c.want(outsider, 200, "", "POST logs/c?sequence=1&source="+string(source), "1")
		}
		c.want(0, 409, `"sequence_missing":true`, "POST logs/c?source=a&sequence=3&previous=2", "1")
		c.want(0, 400, `"field":"sequence"`, "POST logs/c?previous=2", "1")
		c.want(0, 200, `{"first":6,"last":6}`, "POST logs/c?source=a&sequence=3&previous=1", "1")
		listed := ""
		for page := (sourcePage{Next: "0"}); page.Next != ""; listed += ";" {
			r := c.want(outsider, 200, "", "GET logs/c/sources/list?limit=2&after="+page.Next, "")
			page = sourcePage{}
			_ = json.Unmarshal([]byte(r.body), &page)
			for _, s := range page.Sources {
				listed += s.Name
			}
		}
		if listed != "ab;cd;e;" {
			c.t.Errorf("the pages are %s", listed)
		}
		c.once(200, `"ok":true`, "POST logs/c/sources/delete?source=a", "")
		c.want(1, 200, `{"first":7,"last":7}`, "POST logs/c?source=a&sequence=1", "1")
		c.want(1, 400, "", "POST logs/c/sources/delete", "")
	})
}

func TestInvalidWritesForABatchHaveNoEffect(t *testing.T) {
	withCluster(t, []*kind{logKind, mapKind}, func(c *cluster) {
		transfer := `{"add": [{"key": "ann", "value": -2}, {"key": "bob", "value": 2}]}`
		for path, body := range map[string]string{"POST logs/c/batch": "[1, 2]", "POST maps/c/txn": transfer} {
			c.want(outsider, 200, "", path, body)
			for _, withoutClaim := range []string{"source=stage", "source=stage&first_offset=1&last_offset=5", "first_offset=1&last_offset=5", "last_offset=7&step=a"} {
				c.want(0, 400, `"effect":"none"`, path+"?"+withoutClaim, body)
			}
		}
		c.want(0, 400, `"field":"add[1]"`, "POST maps/c/txn", `{"add": [{"key": "ann", "value": 1}, {"key": "ann", "value": 1}]}`)
		c.want(0, 400, `"effect":"none"`, "POST maps/c/txn", `{"add": [{"key": "ann", "value": 1}, {"key": "bob", "value": "one"}]}`)
		c.want(0, 200, "-2", "GET maps/c?key=ann&strong", "")
		c.want(0, 200, `"next":3`, "GET logs/c?strong", "")
	})
}
