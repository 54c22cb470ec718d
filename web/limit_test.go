package web

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/memorytest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// withLimitedNode runs a test on one node that has a memory limit, and a map and a queue named "c".
func withLimitedNode(t *testing.T, test func(*cluster, *server, *memorytest.Heap), opts ...mosaik.Option) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		heap := new(memorytest.Heap)
		c := &cluster{Sim: testnet.Simulated(t, 1, testnet.Nodes(append([]mosaik.Option{heap.Option}, opts...)...)), t: t}
		c.handlers[0] = Handler(c.Node(0))
		for _, k := range []*kind{mapKind, queueKind} {
			valueOf[any](t)(k.Replica(c.Node(0), "c", collections.Voter(), collections.ExpectMembers(1)))
		}
		c.want(0, 200, "", "PUT maps/c?key=0", quoted(1))
		c.want(0, 200, "", "PUT queues/c?key=later&delay=1h", quoted(1))
		test(c, c.handlers[0].(*server), heap)
	})
}

// quoted returns a JSON string with size characters.
func quoted(size int) string { return `"` + strings.Repeat("x", size) + `"` }

func TestLongPollsHaveTheirOwnLimit(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		s.limits.requests, s.limits.subscribers = 1, 2
		c.stall(0, "POST queues/c/take?wait=1m")
		disconnect := c.stall(0, "POST functions/f/take")
		synctest.Wait()
		c.want(0, 429, "long polls", "POST queues/c/take?wait=1s", "")
		c.want(0, 204, "", "POST queues/c/take", "")
		disconnect()
		c.want(0, 204, "", "POST queues/c/take?wait=1s", "")
		c.want(0, 200, "", "PUT queues/c?key=k", quoted(1))
	})
}

// A pending call takes neither the request slot nor the memory that its worker needs for the result.
func TestCallersLeaveRoomForWorkers(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		s.limits.requests, s.memory.limit = 1, 100_000
		var caller sync.WaitGroup
		defer caller.Wait()
		caller.Go(func() {
			time.Sleep(time.Second)
			c.want(0, 200, "xxx", "POST functions/f", quoted(70_000))
		})
		id := c.want(0, 200, "", "POST functions/f/take", "").id()
		c.want(0, 200, "", "POST functions/f/calls/"+id+"/result", `{"value":`+quoted(70_000)+"}")
	})
}

func TestSubscribersLeaveConnections(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		s.limits.connections = 16
		from := func(method string, port int) *http.Request {
			r := localRequest(method, "/api/follow?of=maps/c", "")
			r.RemoteAddr = fmt.Sprint("127.0.0.1:", port)
			return r
		}
		for port := range 13 {
			eventStream(c.t, s, from("GET", port)).expect("reset")
		}
		wantResponse(c.t, s, from("HEAD", 13), 429, "file descriptor")
		wantResponse(c.t, s, from("HEAD", 1), 200, "") // It shares a connection.
		c.want(0, 204, "", "POST queues/c/take?wait=1s", "")
		c.want(0, 200, "", "PUT maps/c?key=k", quoted(1))
	})
}

func TestSubscribersLeaveMemory(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, heap *memorytest.Heap) {
		s.limits.minWaiting = 1
		subscribe(c.t, s, "of=maps/c", "").expect("reset", "put", "ready")
		c.want(0, 200, "", "HEAD follow?of=maps/c", "")
		heap.SetMiB(180)
		time.Sleep(2 * time.Second)
		c.want(0, 429, "memory limit", "HEAD follow?of=maps/c", "")
		c.want(0, 204, "", "POST queues/c/take?wait=1s", "")
		c.want(0, 200, "", "PUT maps/c?key=k", quoted(1))
	})
}

func TestNoDescriptorReserveWithoutLimit(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		if files := platform.FileLimit(); s.limits.connections < files-monitoringConnections {
			c.t.Errorf("%d descriptors allow only %d connections", files, s.limits.connections)
		}
	}, mosaik.WithMemoryLimit(0))
}

func TestDetectedLimitAllowsUnreadResponsesAndSubscribers(t *testing.T) {
	detected := func(c *node.Config) error {
		c.MemoryLimit.DetectedFrom = "cgroup"
		return nil
	}
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		unread := s.memory.charge(forResults, 40<<20)
		c.want(0, 200, "", "PUT maps/c?key=k", quoted(1))
		unread.release()
		s.occupancy.requests[classSubscriber] = 10_000
		c.want(0, 200, "", "HEAD follow?of=maps/c", "")
	}, detected)
}

// Small bodies wait for the budget once their sum is large, and a small budget lets them wait longer.
func TestSmallBodiesAreBounded(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, _ *memorytest.Heap) {
		s.limits.buffers = 15_000
		time.AfterFunc(40*time.Second, s.memory.charge(forBodies, s.memory.limit/2).release)
		for _, size := range []int{10_000, 10_000, 20_000} {
			took := c.want(0, 200, "", "PUT maps/c?key=k", quoted(size)).took
			if waited := took > time.Second; waited != (size == 20_000) {
				c.t.Errorf("a body of %d bytes took %v", size, took)
			}
		}
	})
}

// Feeds drop even their only event when memory is scarce, and their subscribers continue.
func TestFeedsShrink(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withLimitedNode(t, func(c *cluster, s *server, heap *memorytest.Heap) {
		cached := func() int64 {
			time.Sleep(2 * time.Second)
			return c.Node(0).Status().Memory.CacheBytes["event_feeds"]
		}
		const keys, size = 10, 500_000
		var events *eventReader
		for i := range keys {
			events = subscribe(c.t, s, fmt.Sprint("of=maps/c/k", i), "")
			events.lines.Buffer(nil, 2*size)
			events.expect("reset", "ready")
			c.want(0, 200, "", fmt.Sprint("PUT maps/c?key=k", i), quoted(size))
			events.expect("put")
		}
		if got := cached(); got < keys*size {
			c.t.Errorf("the feeds hold %d bytes with ample memory", got)
		}
		heap.SetMiB(194)
		c.WaitFor("the feeds to shrink", func() bool { return cached() < size })
		heap.SetMiB(0)
		cached()
		c.want(0, 200, "", "DELETE maps/c?key=k9", "")
		events.expect("deleted")
		events.stop()
		if got := cached(); got != 0 {
			c.t.Errorf("a feed without subscribers counts with %d bytes", got)
		}
	})
}

// connResponse is a response with write deadlines.
type connResponse struct{ net.Conn }

func (connResponse) Header() http.Header { return http.Header{} }
func (connResponse) WriteHeader(int)     {}
func (connResponse) Flush()              {}

func TestFullMemoryDisconnectsStalledSubscribers(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, heap *memorytest.Heap) {
		var running sync.WaitGroup
		c.t.Cleanup(running.Wait)
		for _, reads := range []bool{true, false} {
			in, out := net.Pipe()
			defer in.Close()
			running.Go(func() {
				s.ServeHTTP(connResponse{out}, localRequest("GET", "/api/follow?of=maps/c&heartbeat=1s", "").WithContext(c.t.Context()))
			})
			if reads {
				running.Go(func() { io.Copy(io.Discard, in) })
			}
		}
		for _, want := range []int64{2, 1} {
			time.Sleep(3 * time.Second)
			if got := s.subscribers.Load(); got != want {
				c.t.Errorf("%d subscribers are connected, want %d", got, want)
			}
			heap.SetMiB(250)
		}
	})
}

// A reset continues while the memory is full, unless it keeps a cleared map alive.
func TestFullMemoryRestartsOutdatedReset(t *testing.T) {
	withLimitedNode(t, func(c *cluster, s *server, heap *memorytest.Heap) {
		for i := range 10 {
			c.want(0, 200, "", fmt.Sprint("PUT maps/c?key=", i), quoted(40_000))
		}
		heap.SetMiB(250)
		time.Sleep(2 * time.Second)
		events := subscribe(c.t, s, "of=maps/c", "")
		events.expect("reset", "put", "put", "put", "put")
		c.want(0, 200, "", "POST maps/c/clear", "")
		synctest.Wait()
		events.expect("put", "reset", "ready")
	})
}
