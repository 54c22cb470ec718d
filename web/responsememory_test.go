package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// unreservedRoutes lists the routes whose response type can hold a value that no client of a collection has fetched.
var unreservedRoutes = map[string]string{
	"POST api/functions/{name}":      "the size of a result is unknown until it has arrived",
	"POST api/functions/{name}/take": "the argument belongs to a call that is already in memory",
	"GET api/backup":                 "it streams snapshots",
	"GET api/openapi.json":           "it describes the values, and has none",
}

// holdsValues reports whether a response of a type can contain a user's value.
func holdsValues(t reflect.Type, outer ...reflect.Type) bool {
	if slices.Contains(outer, t) {
		return false
	}
	outer = append(outer, t)
	switch t {
	case reflect.TypeFor[json.RawMessage](), reflect.TypeFor[anyValue](), reflect.TypeFor[eventStreamBody](), reflect.TypeFor[archiveBody](), reflect.TypeFor[any]():
		return true
	}
	switch t.Kind() {
	case reflect.Slice, reflect.Pointer, reflect.Map:
		return t != reflect.TypeFor[*problem]() && holdsValues(t.Elem(), outer...)
	case reflect.Struct:
		return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool { return f.IsExported() && holdsValues(f.Type, outer...) })
	}
	return false
}

// withValue runs a test on a node with a memory limit. The node has a value of size bytes wherever the route looks for one, and a
// map named small.
func withValue(t *testing.T, r *route, size int, test func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{Sim: testnet.Simulated(t, 1, testnet.Nodes(new(memorytest.Heap).Option)), t: t}
		c.handlers[0] = quietHandler(c.Node(0))
		c.handlers[0].(*server).configureLimits()
		k, value := r.kind, quoted(size)
		if k == nil {
			k = mapKind
		}
		valueOf[any](t)(k.Replica(c.Node(0), "c", collections.Voter(), collections.ExpectMembers(1)))
		valueOf[any](t)(mapKind.Replica(c.Node(0), "small", collections.Voter(), collections.ExpectMembers(1)))
		send := func(request, body string) reply {
			res := c.do(0, request, body)
			if res.status != http.StatusOK {
				t.Fatalf("%.80s: got %d %.300s", request, res.status, res.body)
			}
			return res
		}
		send("PUT maps/small?key=k", "1")
		switch r.response.(type) {
		case jobStatus, completedJobs:
			send("PUT queues/c?key=k", `""`)
			send("PUT queues/c/jobs/policy", `{"result_ttl":"1h"}`)
			send("POST queues/c/jobs/"+send("POST queues/c/take", "").id()+"/complete", `{"result":`+value+"}")
		case schedules:
			const parts = 20 // A template has up to 256 KiB.
			for i := range parts {
				send(fmt.Sprint("PUT queues/c/jobs/schedules/", i), `{"every":"24h","job":{"value":`+quoted(size/parts)+"}}")
			}
		case failedItems:
			send("POST logs/c", value)
			send("POST logs/c/workers/w/jobs/"+send("POST logs/c/workers/w/take", "").id()+"/fail?permanent=true", "")
		default:
			switch k {
			case mapKind, queueKind:
				send("PUT "+k.path+"/c?key=k", value)
			case listKind, logKind:
				send("POST "+k.path+"/c", value)
			case cellKind, onceKind:
				send("PUT "+k.path+"/c", value)
			case setKind:
				send("PUT sets/c?key="+value[1:size], "")
			}
		}
		test(c)
	})
}

// valueRequest returns the request of the nth caller of a route, for the collection of withValue.
func valueRequest(r *route, n int) *http.Request {
	path := strings.NewReplacer("{name}", "c", "{position}", "0", "{group}", "w").Replace(r.urlPath()) + "?"
	switch {
	case strings.Contains(r.path, keySegment):
		path += "key=k"
	case r.path == followPath:
		path += "of=maps/c" + strings.Repeat("/k", n%2)
	}
	if slices.ContainsFunc(r.params, func(p param) bool { return p.name == waitParam.name }) && !r.writes() && n%2 == 1 {
		path += "&wait=5s"
	}
	body := ""
	switch r.request.(type) {
	case anyValue:
		body = `"y"`
	case jobBatch:
		body = fmt.Sprintf(`{"worker":"%d","take":[1]}`, n)
	}
	return localRequest(r.method, "/"+path, body, "Content-Type", "application/json")
}

// burst is a group of concurrent callers that stop reading a large response until resume is closed.
type burst struct {
	resume   chan struct{}
	started  atomic.Int64 // callers that have received the start of a large response
	complete atomic.Int64 // callers that have received a whole value
	running  sync.WaitGroup
	cancel   func()
}

// burstResponse is the response to one caller of a burst.
type burstResponse struct {
	discardWriter
	receive func(n int) error
}

func (w *burstResponse) Write(p []byte) (int, error) { return len(p), w.receive(len(p)) }
func (w *burstResponse) Flush()                      {}

// startBurst starts the callers. All of them disconnect once enough have received a value of size bytes.
func (c *cluster) startBurst(r *route, callers, enough, size int) *burst {
	all, cancel := context.WithCancel(c.t.Context())
	b := &burst{resume: make(chan struct{}), cancel: cancel}
	for n := range callers {
		ctx, disconnect := context.WithCancel(all)
		total, started := 0, sync.OnceFunc(func() { b.started.Add(1) })
		w := &burstResponse{discardWriter{header: http.Header{}}, func(n int) error {
			total += n
			if total >= size/2 && ctx.Err() == nil {
				started()
				<-b.resume
			}
			if total >= size && ctx.Err() == nil {
				disconnect()
				if b.complete.Add(1) == int64(enough) {
					cancel()
				}
			}
			return ctx.Err()
		}}
		b.running.Go(func() {
			defer disconnect()
			c.handlers[0].ServeHTTP(w, valueRequest(r, n).WithContext(ctx))
		})
	}
	return b
}

// finish lets the callers read, and returns how many have received the value.
func (b *burst) finish() int {
	close(b.resume)
	time.Sleep(3 * time.Second)
	b.cancel()
	b.running.Wait()
	return int(b.complete.Load())
}

func totalAllocated() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

// No route copies a large value before it has memory for it, and small reads never wait for that memory. The test counts all
// allocated bytes, so its bound does not depend on the garbage collector. It is not parallel for that reason.
func TestEveryRouteReservesMemory(t *testing.T) {
	const probeSize = 100_000
	callers, enough, size := tier.Pick(4, 128, 128), tier.Pick(2, 3, 128), tier.Pick(largeResult, 4_180_000, 4_180_000)
	for _, r := range routes() {
		name := r.method + " " + r.path
		_, isOutcome := r.response.(outcome) // Only some writes report the value that they have replaced.
		_, isPush := r.response.(pushed)
		_, isMove := r.response.(moved)
		if r.response == nil || !holdsValues(reflect.TypeOf(r.response)) || unreservedRoutes[name] != "" {
			continue
		}
		t.Run(strings.ReplaceAll(name, "/", " "), func(t *testing.T) {
			returnsValue := !isOutcome && !isPush && !isMove
			if !returnsValue {
				tier.Need(t, tier.CI, "it starts a node for each write")
				withValue(t, r, probeSize, func(c *cluster) { returnsValue = c.startBurst(r, 1, 1, probeSize).finish() > 0 })
			}
			if !returnsValue {
				return
			}
			withValue(t, r, size, func(c *cluster) {
				t, memory := c.t, &c.handlers[0].(*server).memory
				readSmall := func() {
					time.Sleep(time.Second)
					for _, request := range []string{"GET maps/small?key=k", "GET maps/small", `GET maps/small?keys=["k"]`} {
						if res := c.want(0, 200, "1", request, ""); res.took > 100*time.Millisecond {
							t.Errorf("%s took %v", request, res.took)
						}
					}
				}
				occupied := memory.charge(forBodies, memory.limit)
				before := totalAllocated()
				b := c.startBurst(r, callers, enough, size)
				readSmall()
				if n := b.started.Load(); n > 0 {
					t.Errorf("%d callers are receiving the value although the budget is used up", n)
				}
				occupied.release()
				readSmall()
				if used := totalAllocated() - before; used > memorytest.Limit/2 {
					t.Errorf("%d stalled callers have allocated %d MiB", callers, used>>20)
				}
				if n := b.finish(); n == 0 || n < enough && !r.writes() {
					t.Errorf("only %d callers have received the value; extend withValue and valueRequest for a new route", n)
				}
				if memory.used != [memoryUses]int{} {
					t.Errorf("the usage is %v after all requests have ended", memory.used)
				}
			})
		})
	}
}

// Reads that wait for memory return the same as others, also at a server without a replica.
func TestReadsWaitForMemory(t *testing.T) {
	withCluster(t, []*kind{mapKind, logKind}, func(c *cluster) {
		value := quoted(300_000)
		c.want(0, 200, "", "PUT maps/c?key=k", value)
		for _, node := range []int{0, outsider} {
			memory := &c.handlers[node].(*server).memory
			for _, request := range []string{"GET logs/c/items?from=next&wait=1m", "GET logs/c/items", "GET maps/c?key=k"} {
				time.AfterFunc(5*time.Second, memory.charge(forSubscribers, memory.limit).release)
				time.AfterFunc(time.Second, func() { c.want(1, 200, "", "POST logs/c", value) })
				if r := c.do(node, request, ""); !strings.Contains(r.body, value) || r.took < 5*time.Second {
					c.t.Errorf("node %d: %s: got %d after %v: %.200s", node, request, r.status, r.took, r.body)
				}
			}
		}
	})
}

// A read that was rejected is repeated, even if it has no error and its memory is granted before it returns. A long poll does not wait again.
func TestRejectedReadIsRepeated(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		s, value := c.handlers[0].(*server), quoted(100_000)
		c.want(0, 200, "", "POST logs/c", value)
		occupied := s.memory.charge(forSubscribers, s.memory.limit)
		isRead := func(r *route) bool { return r.method == "GET" && r.path == "api/logs/{name}/items" }
		var waits []time.Duration
		s.routes[slices.IndexFunc(s.routes, isRead)].serve = func(ctx context.Context, call *call) (response, error) {
			defer occupied.release()
			waits = append(waits, call.params.wait())
			if res, err := readLog(ctx, call); err == nil {
				return res, nil
			}
			return response{value: logPage{}}, nil
		}
		if r := c.do(0, "GET logs/c/items?wait=1m", ""); !strings.Contains(r.body, value) {
			c.t.Errorf("got %d %.200s", r.status, r.body)
		}
		if want := []time.Duration{time.Minute, 0}; !slices.Equal(waits, want) {
			c.t.Errorf("the reads have the waits %v, want %v", waits, want)
		}
	})
}

// A page that outgrows its first reservation returns all of its memory.
func TestGrowingPageReleasesMemory(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		for range 8 {
			c.want(0, 200, "", "POST logs/c", quoted(100_000))
		}
		for _, node := range []int{0, outsider} {
			if r := c.do(node, "GET logs/c/items", ""); !strings.Contains(r.body, `"offset":8,`) {
				c.t.Errorf("node %d: got %d %.200s", node, r.status, r.body)
			}
			if used := c.handlers[node].(*server).memory.usage(forMediumResults, forResults); used != 0 {
				c.t.Errorf("node %d holds %d bytes after the request", node, used)
			}
		}
	})
}

// A tail reports that a loss is an estimate even if its first item needs a reservation.
func TestTailOfLargeItemReportsEstimatedLoss(t *testing.T) {
	withCluster(t, []*kind{logKind}, func(c *cluster) {
		c.trim()
		c.want(0, 200, "", "POST logs/c", quoted(2*freeBatch))
		for _, node := range []int{0, outsider} {
			c.tail(node, "from=1999-01-01T00:00:00Z", "").expect(`"start"`, `"estimated":true`)
		}
	})
}

// expiringRecorder records nothing once a write deadline has passed, like a stream of HTTP/2.
type expiringRecorder struct {
	*httptest.ResponseRecorder
	deadline time.Time
}

func (w *expiringRecorder) isExpired() bool {
	return !w.deadline.IsZero() && time.Now().After(w.deadline)
}

func (w *expiringRecorder) SetWriteDeadline(deadline time.Time) error {
	if !w.isExpired() {
		w.deadline = deadline
	}
	return nil
}

func (w *expiringRecorder) Write(p []byte) (int, error) {
	if w.isExpired() {
		return 0, context.DeadlineExceeded
	}
	return w.ResponseRecorder.Write(p)
}

// A removed value reaches its caller even if the wait for memory exceeds the timeout.
func TestRemovedValueWaitsForMemory(t *testing.T) {
	const wait = 90 * time.Second // longer than the write deadline of other requests
	withCluster(t, []*kind{listKind}, func(c *cluster) {
		for _, node := range []int{0, outsider} {
			memory, value := &c.handlers[node].(*server).memory, quoted(100_000)
			c.want(0, 200, "", "POST lists/c", value)
			time.AfterFunc(wait, memory.charge(forSubscribers, memory.limit).release)
			w, start := &expiringRecorder{ResponseRecorder: httptest.NewRecorder()}, time.Now()
			c.handlers[node].ServeHTTP(w, localRequest("POST", "/api/lists/c/pop", "", "Content-Type", "application/json"))
			if took := time.Since(start); !strings.Contains(w.Body.String(), value) || took < wait {
				c.t.Errorf("node %d: got %d after %v: %.200s", node, w.Code, took, w.Body)
			}
		}
	})
}

// Stalled downloads of a large value delay neither small nor medium responses of its collection, and long polls hold no memory.
func TestSlowDownloadsDelayNoSmallerRead(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		s.memory.limit = 4 * largeResult
		c.want(0, 200, "", "PUT maps/c?key=large", quoted(largeResult))
		c.want(0, 200, "", "PUT maps/c?key=medium", quoted(100_000))
		c.stall(0, "POST queues/c/take?wait=1m")
		c.stall(0, "GET queues/c/status?key=later&wait=1m")
		c.stall(0, "GET follow?of=queues/c")
		time.Sleep(time.Second)
		if used := s.memory.usage(forMediumResults, forResults, forSubscribers); used != 0 {
			c.t.Errorf("waiting clients hold %d bytes", used)
		}
		for range 3 {
			c.stall(0, "GET maps/c?key=large")
		}
		time.Sleep(time.Second)
		for _, key := range []string{"0", "medium"} {
			if r := c.want(0, 200, "x", "GET maps/c?key="+key, ""); r.took > 100*time.Millisecond {
				c.t.Errorf("the read of %s took %v", key, r.took)
			}
		}
	})
}
