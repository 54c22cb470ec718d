package web

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// must returns a function that fails the test if a constructor fails, and closes the result when the test finishes.
func must[T interface{ Close() error }](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { v.Close() })
		return v
	}
}

func TestSetsListsAndCells(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		tags := must[*collections.Set[string]](t)(collections.NewSet[string](program, "tags"))
		must[*collections.Vec[string]](t)(collections.NewVec[string](program, "songs"))
		must[*collections.Cell[int]](t)(collections.NewCell[int](program, "count"))
		must[*collections.Cell[string]](t)(collections.NewCell[string](program, "title"))
		must[*collections.Once[string]](t)(collections.NewOnce[string](program, "owner"))
		if err := tags.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `{"value":"red","ok":true,`, "PUT", "api/sets/tags?key=red", "")
		c.want(200, `"ok":true`, "PUT", "api/sets/tags?key=..", "")
		c.want(200, `true`, "GET", "api/sets/tags?key=red", "")
		c.want(200, `true`, "GET", "api/sets/tags?key=..", "")
		c.want(404, `not_found`, "GET", "api/sets/tags?key=blue", "")
		c.want(200, `{"elements":["..","red"],`, "GET", "api/sets/tags", "")
		c.want(200, `{"elements":["red"],`, "GET", "api/sets/tags?after=..", "")
		c.want(200, `"ok":true`, "DELETE", "api/sets/tags?key=red", "")

		c.want(200, `"ok":true`, "POST", "api/lists/songs", "first")
		c.want(200, `"ok":true`, "POST", "api/lists/songs", `"quotes" stay`)
		c.want(200, `"\"quotes\" stay"`, "GET", "api/lists/songs/1", "")
		c.want(200, `{"value":"first","ok":true,`, "PUT", "api/lists/songs/0", `"1st"`, "Content-Type", "application/json")
		c.want(200, `"ok":true`, "POST", "api/lists/songs/0", "zero")
		c.want(200, `{"elements":["zero"],"next":"0",`, "GET", "api/lists/songs?limit=1", "")
		c.want(200, `{"elements":["1st"],"next":"1",`, "GET", "api/lists/songs?limit=1&after=0", "")
		c.want(404, `has no position 9`, "GET", "api/lists/songs/9", "")
		c.want(404, `has no position 9`, "DELETE", "api/lists/songs/9", "")
		c.want(400, `"field":"position"`, "GET", "api/lists/songs/last", "")
		c.want(200, `{"value":"zero","ok":true,`, "POST", "api/lists/songs/pop", "")
		c.want(200, `{"value":2,"ok":true,`, "POST", "api/lists/songs/clear", "")

		c.want(404, `has no value`, "GET", "api/cells/count", "")
		c.want(200, `{"value":null,"ok":false,`, "PUT", "api/cells/count", "5")
		c.want(200, `{"value":6,"ok":true,`, "POST", "api/cells/count/add", "")
		c.want(200, `6`, "GET", "api/cells/count", "")
		c.want(400, `"code":"failed_precondition","message":"`+collections.ErrNotNumbers.Error()+`: their type is string. The type was set`, "POST", "api/cells/title/add", "more")

		c.want(200, `{"value":"me","ok":true,`, "PUT", "api/onces/owner", "me")
		c.want(200, `{"value":"me","ok":false,`, "PUT", "api/onces/owner", "you")
		c.want(200, `{"names":["tags"]}`, "GET", "api/sets", "")
	})
}

func TestQueues(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "mails"))
		if err := q.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		take := func(query string) (j job) {
			t.Helper()
			text := c.want(200, `"id":"`, "POST", "api/queues/mails/take"+query, "")
			if err := json.Unmarshal([]byte(text), &j); err != nil {
				t.Fatal(err)
			}
			return j
		}
		c.want(204, "", "POST", "api/queues/mails/take", "")
		c.want(400, `"field":"lease"`, "POST", "api/queues/mails/take?lease=1ms", "")
		c.want(200, `"ok":false`, "PUT", "api/queues/mails?key=a&priority=1", "to ann")
		c.want(200, `"ok":false`, "PUT", "api/queues/mails?key=b&priority=5", "to bob")
		c.want(200, `"to ann"`, "GET", "api/queues/mails?key=a", "")
		j := take("")
		if string(j.Key) != `"b"` || string(j.Value) != `"to bob"` || j.Attempt != 1 || j.Lease != 30_000 {
			t.Errorf("got %+v", j)
		}
		c.want(200, `{"priority":5,"key":"b","value":"to bob","state":"taken","attempts":1,"worker":"`, "GET", "api/queues/mails", "")
		c.want(200, `"ok":true`, "POST", "api/queues/mails/jobs/"+j.ID+"/extend?lease=1m", "")
		c.want(200, `"ok":true`, "POST", "api/queues/mails/jobs/"+j.ID+"/done", "")
		c.want(409, `"code":"aborted"`, "POST", "api/queues/mails/jobs/"+j.ID+"/done", "")
		j = take("?wait=5s&lease=10s")
		c.want(200, `"ok":true`, "POST", "api/queues/mails/jobs/"+j.ID+"/return?delay=1h", "")
		c.want(204, "", "POST", "api/queues/mails/take", "")
		c.want(200, `"ok":true`, "POST", "api/queues/mails/retry?key=a", "")
		j = take("")
		if string(j.Key) != `"a"` {
			t.Errorf("got %+v", j)
		}
		c.want(200, `"key":"`, "POST", "api/queues/mails", "to carl")
	})
}

func TestLocks(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		l := must[*collections.Lock](t)(collections.NewLock(program, "nightly"))
		lease, err := l.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(409, `is held by `, "POST", "api/locks/nightly/acquire", "")
		c.want(200, `{"held":true,"holder":"`, "GET", "api/locks/nightly", "")
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		var h held
		if err := json.Unmarshal([]byte(c.want(200, `"token":`, "POST", "api/locks/nightly/acquire?wait=10s&lease=20s", "")), &h); err != nil {
			t.Fatal(err)
		}
		if h.Token <= lease.Token() || h.Lease != 20_000 {
			t.Errorf("got %+v after the token %d", h, lease.Token())
		}
		c.want(409, `aborted`, "POST", "api/locks/nightly/acquire?wait=100ms", "")
		c.want(200, h.ID, "POST", "api/locks/nightly/leases/"+h.ID+"/extend", "")
		c.want(200, `"ok":true`, "POST", "api/locks/nightly/leases/"+h.ID+"/release", "")
		c.want(409, `the lock is lost`, "POST", "api/locks/nightly/leases/"+h.ID+"/release", "")

		// A client that does not release the lock loses it when the lease expires.
		c.want(200, `"token":`, "POST", "api/locks/nightly/acquire?lease=100ms", "")
		if _, err := l.Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
}

type question struct{ Text string }

func TestFunctions(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*functions.Handler](t)(functions.Serve(program, "greet", func(_ context.Context, name string) (string, error) { return "hello " + name, nil }))
		must[*functions.Handler](t)(functions.Serve(program, "ask", func(_ context.Context, q question) (int, error) {
			if q.Text == "" {
				return 0, functions.Errorf(functions.NotFound, "nothing is asked")
			}
			return len(q.Text), nil
		}))
		must[*functions.Handler](t)(functions.ServeStream(program, "count", func(_ context.Context, n int, send func(int) error) error {
			for i := range n {
				if err := send(i); err != nil {
					return err
				}
			}
			if n == 3 {
				return functions.Errorf(functions.OutOfRange, "too far")
			}
			return nil
		}))
		c := serve(t, gateway)
		c.want(200, `"hello world"`, "POST", "api/functions/greet", "world")
		c.want(200, `"hello \"w\""`, "POST", "api/functions/greet", `"w"`)
		c.want(200, `"hello w"`, "POST", "api/functions/greet", `"w"`, "Content-Type", "application/json")
		c.want(200, `5`, "POST", "api/functions/ask", `{"Text":"what?"}`)
		c.want(404, `{"code":"not_found","message":"nothing is asked","effect":"applied"}`, "POST", "api/functions/ask", "")
		c.want(400, `"effect":"none","field":"Test"`, "POST", "api/functions/ask", `{"Test":"what?"}`)
		c.want(404, `no node has a function \"aks\"; available: \"ask\", \"count\", \"greet\"`, "POST", "api/functions/aks", "")
		c.want(200, "0\n1", "POST", "api/functions/count", "2")
		c.want(200, "data: 0\n\ndata: 1", "POST", "api/functions/count", "2", "Accept", "text/event-stream")
		c.want(200, "2\n"+`{"error":{"code":"out_of_range","message":"too far","effect":"applied"}}`, "POST", "api/functions/count", "3")
		if res, _ := c.do("POST", "api/functions/count", "0"); res.StatusCode != 200 || res.Header.Get("Content-Type") != "application/jsonl" {
			t.Errorf("no items: %s", res.Status)
		}
	})
}

// A streaming function may exceed the route's timeout before its first item or its error.
func TestStreamingFunctionOutlivesTimeouts(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		must[*functions.Handler](t)(functions.ServeStream(program, "wait", func(_ context.Context, items int, send func(int) error) error {
			time.Sleep(3 * time.Second)
			for i := range items {
				if err := send(i); err != nil {
					return err
				}
			}
			return functions.Errorf(functions.OutOfRange, "too far")
		}))
		h := Handler(gateway).(*server)
		h.limits.uploadTimeout, h.limits.writeTimeout = 300*time.Millisecond, 300*time.Millisecond
		for _, r := range h.routes {
			if r.path == "api/functions/{name}" {
				r.timeout = 2 * time.Second
			}
		}
		c := serveHandler(t, gateway, h)
		c.want(200, "0\n", "POST", "api/functions/wait", "1")
		c.want(400, "too far", "POST", "api/functions/wait", "0")
	})
}

// The handler can write new fields of a type once a program has declared them, even a program on the handler's own
// node.
func TestWriteAfterSchemaUpgrade(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		type grown struct {
			Amount         int
			Currency, Shop string
		}
		program, gateway := twoNodes(t)
		old := must[*collections.Map[string, price]](t)(collections.NewMap[string, price](program, "prices"))
		if _, err := old.Put(t.Context(), "a", price{1, "EUR"}); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `"ok":false`, "PUT", "api/maps/prices?key=b", `{"Amount":2}`)
		c.want(400, `"field":"Shop"`, "PUT", "api/maps/prices?key=b", `{"Shop":"x"}`)
		later := must[*collections.Map[string, grown]](t)(collections.NewMap[string, grown](gateway, "prices"))
		if _, err := later.Put(t.Context(), "c", grown{Shop: "y"}); err != nil {
			t.Fatal(err)
		}
		c.want(200, `"ok":true`, "PUT", "api/maps/prices?key=b", `{"Shop":"x"}`)
		if v, ok := later.Get("b"); !ok || v.Shop != "x" {
			t.Errorf("got %+v, %v", v, ok)
		}
		c.want(400, `"field":"Shops"`, "PUT", "api/maps/prices?key=b", `{"Shops":"x"}`)
	})
}

// Untyped collections on a storage node get string types when a client first writes a string.
func TestUntypedCollections(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		type text = collections.JSON
		must[*collections.Map[text, text]](t)(collections.NewMap[text, text](program, "notes", collections.Voter()))
		must[*collections.PriorityQueue[text, text, text]](t)(collections.NewPriorityQueue[text, text, text](program, "jobs", collections.Voter()))
		c := serve(t, gateway)
		c.want(200, `{"entries":[],`, "GET", "api/maps/notes", "")
		c.want(404, `has no 12`, "GET", "api/maps/notes?key=12", "")
		c.want(200, `"ok":false`, "PUT", "api/maps/notes?key=12", "12")
		c.want(200, `{"entries":[{"key":"12","value":"12"}],`, "GET", "api/maps/notes", "")
		c.want(200, `"ok":false`, "PUT", "api/queues/jobs?key=a&priority=7", "x")
		c.want(200, `{"entries":[{"priority":7,"key":"a","value":"x",`, "GET", "api/queues/jobs", "")
	})
}

// When the handler's node closes, its clients keep their jobs and locks, subscribers are disconnected, and new requests
// are rejected.
func TestNodeCloseReleasesNothing(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		lock := must[*collections.Lock](t)(collections.NewLock(program, "nightly"))
		q := must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](program, "mails"))
		if _, err := q.Push(t.Context(), 1, "a", "to ann"); err != nil {
			t.Fatal(err)
		}
		if err := lock.When().Online(t.Context()); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `"token":`, "POST", "api/locks/nightly/acquire?lease=1h", "")
		c.want(200, `"key":"a"`, "POST", "api/queues/mails/take?lease=1h&wait=10s", "")
		sub := c.follow("", "queues/mails", "status")
		sub.expect("reset")
		if err := gateway.Close(); err != nil {
			t.Error(err)
		}
		for sub.lines.Scan() { // Read until the stream closes.
		}
		if err := sub.lines.Err(); err != nil {
			t.Errorf("the event stream failed: %v", err)
		}
		c.want(503, `"code":"unavailable"`, "GET", "api/maps", "")
		if _, ok, err := lock.TryAcquire(t.Context()); ok || err != nil {
			t.Errorf("the lock is free: %v, %v", ok, err)
		}
		if jobs := q.Status().Jobs; jobs.Taken != 1 {
			t.Errorf("got %+v, want one taken job", jobs)
		}
	})
}

func TestKeyOfWrongForm(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		program, gateway := twoNodes(t)
		nonces := must[*collections.Map[[2]byte, int]](t)(collections.NewMap[[2]byte, int](program, "nonces"))
		if _, err := nonces.Put(t.Context(), [2]byte{1, 2}, 7); err != nil {
			t.Fatal(err)
		}
		c := serve(t, gateway)
		c.want(200, `7`, "GET", "api/maps/nonces?key=[1,2]", "")
		c.want(404, `has no [1,3]`, "GET", "api/maps/nonces?key=[1,3]", "")
		c.want(400, `must be [2]`, "GET", "api/maps/nonces?key=0x0102", "")
	})
}
