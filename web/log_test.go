package web

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// tail opens the event stream of the cluster's log.
func (c *cluster) tail(node int, query, lastID string) *eventReader {
	return eventStream(c.t, c.handlers[node], localRequest("GET", "/api/logs/c/tail?"+query, "", "Last-Event-ID", lastID))
}

// trim limits the log to 5 KB and appends 20 KB.
func (c *cluster) trim() {
	l := valueOf[*jsonLog](c.t)(collections.NewLogClient[collections.JSON](c.Node(0), "c"))
	if err := l.SetRetention(c.t.Context(), collections.KeepBytes(5000)); err != nil {
		c.t.Fatal(err)
	}
	for range 20 {
		c.want(0, 200, "", "POST logs/c", `"`+strings.Repeat("x", 1000)+`"`)
	}
}

// A read with wait returns as soon as there is an item, and otherwise returns an empty page at the end of its wait.
func TestLogReadWaits(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		timed := func(want time.Duration, part, request string) {
			t.Helper()
			start := time.Now()
			c.want(outsider, 200, part, request, "")
			if got := time.Since(start); got < want || got > want+time.Second {
				t.Errorf("%s took %v, want %v", request, got, want)
			}
		}
		c.want(0, 200, "", "POST logs/c", "1")
		timed(0, `"value":1`, "GET logs/c/items?wait=20s")
		timed(20*time.Second, `{"items":[],"next":"2`, "GET logs/c/items?from=2&wait=20s")
		var appending sync.WaitGroup
		defer appending.Wait()
		appending.Go(func() {
			time.Sleep(5 * time.Second)
			c.want(0, 200, "", "POST logs/c", "2")
		})
		timed(5*time.Second, `{"items":[{"offset":2,`, "GET logs/c/items?from=next&wait=20s")
		c.trim()
		c.want(outsider, 410, `"lost":`, "GET logs/c/items?from=1&wait=20s", "")
	})
}

func TestLogAppendAndRead(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
		c.want(outsider, 200, `{"items":[],"next":"1","more":false}`, "GET logs/c/items", "")
		c.want(outsider, 200, `{"sequence":null}`, "GET logs/c/sequence?source=s", "")
		c.once(200, `{"first":1,"last":1}`, "POST logs/c", `{"b": 1, "a": 18446744073709551616}`, "traceparent", parent)
		for node := range c.handlers { // The key is ignored, so it can be reused.
			want := `{"first":2,"last":3,"duplicate":true}`
			if node == 0 {
				want = `{"first":2,"last":3}`
			}
			c.want(node, 200, want, "POST logs/c/batch?source=s&sequence=7", "\uFEFF[null, \"x\"]\r\n", keyed("k")...)
		}
		time.Sleep(time.Minute)
		between := time.Now().Add(-time.Second).In(time.FixedZone("", 3600)).Format(time.RFC3339)
		c.want(1, 200, `{"first":4,"last":4}`, "POST logs/c?source=s&sequence=18446744073709551615", "4", keyed("k")...)
		c.want(2, 200, `{"first":0,"last":0,"duplicate":true}`, "POST logs/c?source=s&sequence=7", "5")
		c.want(outsider, 200, `{"sequence":18446744073709551615}`, "GET logs/c/sequence?source=s", "")

		var page struct{ Next string }
		r := c.want(outsider, 200, `"value":{"a":18446744073709551616,"b":1}`, "GET logs/c/items?limit=2", "")
		_ = json.Unmarshal([]byte(r.body), &page)
		if !strings.Contains(r.body, parent[:35]) || !strings.Contains(r.body, `"value":null`) || !strings.HasSuffix(r.body, `"more":true}`) {
			c.t.Errorf("the first page is %s", r.body)
		}
		c.want(1, 200, `"value":"x","resume":"4@`, "GET logs/c/items?to=4&from="+page.Next, "")
		c.want(1, 200, `"more":false`, "GET logs/c/items?limit=1&to=4&from="+page.Next, "")
		c.want(2, 200, `{"items":[{"offset":4,`, "GET logs/c/items?from="+between, "")
		c.want(2, 409, `"history_changed":true`, "GET logs/c/items?from=3@1", "")
		c.want(outsider, 200, `{"oldest":1,"next":5,`, "GET logs/c", "")

		for request, body := range map[string]string{
			"POST logs/c/batch": `{"a":1}`, "POST logs/c/batch?timeout=1s": `[1, {"a":1,"a":2}]`, "POST logs/c?source=s": "1", "POST logs/c?sequence=1": "1",
			"POST logs/c?source=s&sequence=-1": "1", "GET logs/c/items?from=yesterday": "", "GET logs/c/tail?from=": "", "GET follow?of=logs/c": "",
		} {
			c.want(outsider, 400, `"effect":"none"`, request, body)
		}
		if r := c.do(0, "POST logs/c", `"`+strings.Repeat("x", 4<<20)+`"`); r.status != 413 {
			c.t.Errorf("a large item: %d %s", r.status, r.body)
		}
		c.want(0, 200, `"next":5,`, "GET logs/c", "")

		c.trim()
		var loss problem
		r = c.want(outsider, 410, `"code":"out_of_range"`, "GET logs/c/items?from=2", "")
		_ = json.Unmarshal([]byte(r.body), &loss)
		if loss.Oldest < 10 || loss.Lost != loss.Oldest-2 {
			c.t.Errorf("the loss is %s", r.body)
		}
		c.want(1, 200, fmt.Sprintf(`{"items":[{"offset":%d,`, loss.Oldest), "GET logs/c/items", "")

		c.Partition([]int{0})
		c.want(0, 503, "is offline", "GET logs/c/items", "")
	})
}

func TestLogTail(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		// The first event fixes the position, so a client that has received no item misses none.
		events := c.tail(0, "from=next", "")
		events.expect(`{"kind":"start","offset":1}`)
		events.stop()
		c.want(1, 200, "", "POST logs/c/batch", `["a\nb", 2]`)
		events = c.tail(outsider, "from=next", events.id)
		events.expect(`"offset":1}`, `"value":"a\nb"`, `{"kind":"item","offset":2,`)
		c.want(2, 200, "", "POST logs/c", "3")
		events.expect(`"value":3,"resume":"4@`)
		events.stop()

		// Without a quorum, a stream with heartbeats ends, and other streams wait.
		waiting, failing := c.tail(0, "", events.id), c.tail(0, "heartbeat=1s", events.id)
		waiting.expect(`"start"`)
		failing.expect(`"start"`)
		c.Partition([]int{0})
		failing.expect(`{"kind":"error","error":{"code":"unavailable"`)
		c.want(0, 503, "is offline", "GET logs/c/tail?heartbeat=1s", "")
		c.want(0, 200, `data: {"kind":"error","error":{"code":"unavailable"`, "GET logs/c/tail", "") // An EventSource gives up after a 503.
		c.want(1, 200, "", "POST logs/c?timeout=1m", "4")
		c.Heal()
		waiting.expect(`{"kind":"item","offset":4,`)
		waiting.stop()

		c.trim()
		var loss trimmedEvent
		events = c.tail(outsider, "", waiting.id)
		events.expect(`"offset":5}`)
		if text := events.next(); json.Unmarshal([]byte(text), &loss) != nil || loss.Kind != "trimmed" || loss.Lost != loss.Oldest-5 || loss.Estimated {
			c.t.Fatalf("got %s, want a loss from offset 5 on", text)
		}
		c.tail(1, "", events.id).expect(`"start"`, fmt.Sprintf(`{"kind":"item","offset":%d,`, loss.Oldest))
		c.tail(1, "from=1990-01-01T00:00:00Z", "").expect(`"start"`, `"estimated":true`)
		c.want(2, 409, `"history_changed":true`, "GET logs/c/tail", "", "Last-Event-ID", "24@1")
	})
}

// Renewals that may wait share one write. Each sets its own duration, and a fenced reader affects no other.
func TestCursorsShareRenewals(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		l := valueOf[*jsonLog](c.t)(collections.NewLogClient[collections.JSON](c.Node(0), "c"))
		version := func() collections.Version { return valueOf[collections.Status](c.t)(l.Status(c.t.Context())).Version }
		var paths []string
		for i := range 10 {
			cursor := fmt.Sprint("POST logs/c/cursors/", i)
			paths = append(paths, cursor+"/leases/"+c.want(0, 200, `"extend_wait_ms":200`, cursor+"/acquire?lease=10s", "").id())
		}
		c.want(0, 200, "", "POST logs/c/cursors/0/seek?to=oldest", "")
		for _, node := range []int{1, outsider} {
			before := version()
			var all sync.WaitGroup
			all.Go(func() { c.want(node, 409, `"effect":"none"`, paths[0]+"/extend?wait=1s", "") })
			for i := 1; i < len(paths); i++ {
				time.Sleep(50 * time.Millisecond)
				all.Go(func() { c.want(node, 200, "", fmt.Sprintf("%s/extend?wait=1s&lease=%d0s", paths[i], i), "") })
			}
			all.Wait()
			if writes := version() - before; writes != 2 {
				c.t.Errorf("node %d: the renewals took %d writes, want a shared one and one for the fenced reader", node, writes)
			}
		}
		time.Sleep(25 * time.Second)
		c.want(0, 200, "", "POST logs/c/cursors/2/acquire", "")
		c.want(0, 409, "another reader", "POST logs/c/cursors/3/acquire", "")
	})
}

func TestLogCursor(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		cursor := "logs/c/cursors/" + url.PathEscape("audit/ü")
		c.want(0, 200, "", "POST logs/c/batch", "[1, 2, 3]")
		c.want(0, 404, `"field":"cursor"`, "GET "+cursor, "")
		first := "POST " + cursor + "/leases/" + c.once(200, `"from":"1","offset":1,"lease_ms":10000`, "POST "+cursor+"/acquire?lease=10s", "").id()
		c.want(1, 409, "another reader", "POST "+cursor+"/acquire?wait=1s", "")
		c.want(1, 200, `"ok":true`, first+"/commit?offset=2", "")
		c.want(2, 400, "beyond the end", first+"/commit?offset=9", "")
		c.want(2, 200, `"ok":true`, first+"/extend?lease=20s", "")
		c.want(outsider, 200, `{"name":"audit/ü","offset":3,"lag":1,`, "GET "+cursor, "")

		takeover := c.want(2, 200, `"from":"3"`, "POST "+cursor+"/acquire?wait=1m", "")
		if takeover.took < 19*time.Second {
			c.t.Errorf("the takeover came after %v, within the lease", takeover.took)
		}
		c.want(0, 409, `"code":"aborted"`, first+"/commit?offset=3", "")
		c.once(200, `"ok":true`, "POST "+cursor+"/leases/"+takeover.id()+"/release", "")
		c.once(200, `"ok":true`, "POST "+cursor+"/seek?to=oldest", "")
		c.want(1, 200, `"offset":1,"lag":3,`, "GET "+cursor, "")
		c.once(200, `"ok":true`, "DELETE "+cursor, "")

		c.want(0, 409, `"code":"aborted"`, "POST "+cursor+"/leases/nonsense/extend", "")
		for _, request := range []string{cursor + "/seek", cursor + "/seek?to=99", "logs/c/cursors/a%0Ab/acquire", "logs/c/cursors/" + strings.Repeat("x", 300) + "/seek?to=1"} {
			c.want(outsider, 400, `"effect":"none"`, "POST "+request, "")
		}
	})
}

func TestLogWorkers(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const group = "logs/c/workers/w"
		job := func(r reply) string { return "POST " + group + "/jobs/" + r.id() }
		c.want(outsider, 204, "", "POST "+group+"/take?order_by=account&wait=1s", "") // The log has no types yet.
		c.once(200, `"ok":true`, "PUT "+group+"/jobs/policy", `{"max_attempts":2,"backoff":"1s"}`)
		c.want(0, 200, "", "POST logs/c/batch", `[{"account":"a"}, {"account":"a"}, {"account":"b"}]`)
		first := c.once(200, `"offset":1,`, "POST "+group+"/take", "")
		third := c.want(1, 200, `"offset":3,`, "POST "+group+"/take", "")
		c.want(2, 204, "", "POST "+group+"/take", "")
		c.want(2, 400, "is ordered by", "POST "+group+"/take?order_by=id", "")
		c.want(2, 200, `"ok":true`, job(third)+"/extend", "")
		c.once(200, `"ok":true`, job(third)+"/fail?permanent", `"bad"`)
		c.want(0, 409, `"code":"aborted"`, job(third)+"/done", "")
		c.want(0, 200, `"ok":true`, job(first)+"/fail?backoff", `"busy"`)
		first = c.want(1, 200, `"attempt":2,"lease_ms":30000,"last_error":"busy"`, "POST "+group+"/take?wait=1m", "")
		c.want(outsider, 200, `"ok":true`, job(first)+"/fail", `"busy"`)
		c.once(200, `"ok":true`, job(c.want(2, 200, `"offset":2,`, "POST "+group+"/take", ""))+"/done", "")

		c.want(outsider, 200, `"order_by":"account","taken":0,"delayed":0,"failed":2,"policy":{"max_attempts":2,`, "GET "+group, "")
		c.want(outsider, 200, `"next":"1"`, "GET "+group+"/jobs/failed?limit=1", "")
		c.want(0, 200, `{"items":[{"offset":3,`, "GET "+group+"/jobs/failed?after=1", "")
		c.once(200, `{"value":1,`, "POST "+group+"/jobs/failed/retry?offset=3", "")
		c.once(200, `{"value":1,`, "POST "+group+"/jobs/failed/purge", "")
		c.want(1, 200, `"offset":3,`, "POST "+group+"/take", "")
		c.want(1, 204, "", "POST logs/c/workers/late/take?start=next", "")

		c.trim()
		c.want(outsider, 410, `"lost":`, "POST logs/c/workers/late/take", "")
		c.want(outsider, 200, `"attempt":1`, "POST logs/c/workers/late/take", "")
		c.once(200, `"ok":true`, "DELETE "+group, "")
		c.want(0, 404, `"field":"group"`, "GET "+group+"/jobs/policy", "")
	})
}

// A move of a worker group reports its effect, and skipping a hung item repeats nothing.
func TestSeekReportsEffect(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const group = "logs/c/workers/w"
		c.want(0, 200, "", "POST logs/c/batch", `[1, 2, 3]`)
		c.want(0, 200, `"offset":1,`, "POST "+group+"/take", "")
		c.want(0, 200, "", "POST "+group+"/jobs/"+c.want(0, 200, `"offset":2,`, "POST "+group+"/take", "").id()+"/done", "")
		c.want(1, 200, `"skipped":0,"repeated":1,"restarts":true`, "GET "+group+"/seek?to=oldest", "")
		c.want(1, 200, `"skipped":2,"repeated":0,"restarts":true`, "GET "+group+"/seek?to=next", "")
		c.want(1, 200, `"from":1,"to":2,"skipped":1,"repeated":0,"restarts":false,"claims":1,"dead_letters":0`, "POST "+group+"/seek?to=2", "")
		c.want(0, 200, `"offset":3,`, "POST "+group+"/take", "")
	})
}

// A take adds stop_at_dead_letter to an existing group, and fails if the keys of its dead letters have already continued.
func TestTakeAddsStopAtDeadLetter(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		const stop = "?order_by=k&stop_at_dead_letter"
		fail := func(group, query string) {
			job := c.want(0, 200, `"offset":1,`, "POST logs/c/workers/"+group+"/take"+query, "").id()
			c.want(0, 200, "", "POST logs/c/workers/"+group+"/jobs/"+job+"/fail?permanent", `"bad"`)
		}
		c.want(0, 200, "", "POST logs/c/batch", `[{"k":1}, {"k":1}]`)
		c.want(0, 200, "", "POST logs/c/workers/early/seek?order_by=k&to=oldest", "")
		fail("early", stop)
		c.want(0, 204, "", "POST logs/c/workers/early/take"+stop, "")
		c.want(0, 200, "", "DELETE logs/c/workers/early", "")
		c.want(0, 200, "", "POST logs/c/workers/early/seek?order_by=k&to=oldest", "")
		fail("early", stop)
		c.want(0, 204, "", "POST logs/c/workers/early/take"+stop, "")

		fail("late", "?order_by=k")
		c.want(0, 400, "retry or purge", "POST logs/c/workers/late/take"+stop, "")
		c.want(0, 400, "retry or purge", "POST logs/c/workers/late/jobs/batch"+stop, `{"worker":"w","take":[1]}`)
		c.want(1, 200, "", "POST logs/c/workers/late/seek?to=oldest", "") // It forgets the dead letter.
		fail("late", stop)
		c.want(0, 204, "", "POST logs/c/workers/late/take"+stop, "")

		// A batch claims although no item is ready before its completions.
		c.want(0, 200, "", "POST logs/c/workers/busy/jobs/batch?order_by=k", `{"worker":"w","take":[1,1]}`)
		c.want(0, 200, "", "POST logs/c/workers/busy/jobs/batch"+stop, `{"worker":"w","take":[2]}`)
		c.want(0, 200, `"stop_at_dead_letter":true`, "GET logs/c/workers/busy", "")

		// The first server does not know of this replacement until it has claimed. Its batch releases the item.
		c.want(1, 200, "", "DELETE logs/c/workers/busy", "")
		c.want(1, 200, "", "POST logs/c/workers/busy/seek?order_by=k&to=oldest", "")
		fail("busy", "?order_by=k")
		c.want(0, 200, `"jobs":[]`, "POST logs/c/workers/busy/jobs/batch"+stop, `{"worker":"w","take":[3]}`)
		c.want(0, 400, "retry or purge", "POST logs/c/workers/busy/take"+stop, "")
		c.want(1, 200, `"offset":2,`, "POST logs/c/workers/busy/take?wait=5s", "")
	})
}

// A token in the query authenticates a tail, and no other request. A reader cannot acquire a cursor.
func TestLogScopes(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*collections.Log[int]](t)(collections.NewLog[int](program, "orders"))
		i := newIssuer(t)
		c, token := serve(t, gateway, i.option), i.issue(time.Hour, "read:log/orders")
		c.want(200, `"first":1`, "POST", "api/logs/orders", "1", bearer(i.issue(time.Hour, "write:log/orders"))...)
		c.want(400, "item 2 of 2", "POST", "api/logs/orders/batch", `[1, "2"]`, bearer(i.issue(time.Hour, "write:*"))...)
		c.want(200, `"value":1`, "GET", "api/logs/orders/items", "", bearer(token)...)
		c.want(403, "consume:log/orders", "POST", "api/logs/orders/cursors/a/acquire", "", bearer(token)...)
		c.want(403, "read:log/other", "GET", "api/logs/other/tail?token="+token, "")
		c.want(401, "", "GET", "api/logs/orders/cursors/tail?token="+token, "")
		events := eventStream(t, Handler(gateway, i.option), localRequest("GET", "/api/logs/orders/tail?token="+token, ""))
		events.expect(`"start"`, `"value":1`)
	})
}
