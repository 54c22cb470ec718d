package jobs_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/web"
)

// blocker provides callbacks that ignore their contexts, and block until release is closed.
type blocker struct {
	tickettest.Issuer
	entered, release chan struct{}
}

func newBlocker() blocker {
	return blocker{tickettest.New("blocker"), make(chan struct{}, 1), make(chan struct{})}
}

func (b blocker) block() error {
	chans.Signal(b.entered)
	<-b.release
	return nil
}

func (b blocker) accept(discovery.PeerInfo) bool { return b.block() == nil }

func (b blocker) Validate(context.Context, []byte, tickets.Subject) (tickets.Expiration, error) {
	return tickets.Expiration{}, b.block()
}

// blockingMachine blocks in Apply.
type blockingMachine struct{ b blocker }

func (blockingMachine) Signature() id.ID        { return id.Of("blocking") }
func (blockingMachine) Query(struct{}) struct{} { return struct{}{} }

func (m blockingMachine) Apply(groups.ApplyContext, struct{}) struct{} {
	m.b.block()
	return struct{}{}
}

func identity(_ context.Context, n int) (int, error) { return n, nil }

// callWith serves a function with an option on node 1, and calls it from node 0.
func (c cluster) callWith(ctx context.Context, opt functions.Option) {
	must(functions.Serve(c.Node(1), "f", identity, opt))
	must(functions.NewCaller[int, int](c.Node(0), "f")).Call(ctx, 0)
}

// blockedCallback describes how to block a callback on node 1.
type blockedCallback struct {
	want  string // part of the error of Close; empty if Close succeeds
	start func(context.Context, cluster, blocker)
}

func blockedHandler(kind string) func(context.Context, cluster, blocker) {
	return func(ctx context.Context, c cluster, b blocker) {
		handlerKinds[kind](ctx, c, func(context.Context) error { return b.block() })
	}
}

var blockedCallbacks = map[string]blockedCallback{
	"function":    {`function "f"`, blockedHandler("function")},
	"pool":        {"", blockedHandler("pool")},
	"log workers": {"", blockedHandler("log workers")},
	"cursor":      {"", blockedHandler("cursor")},
	"Lead": {"", func(ctx context.Context, c cluster, b blocker) {
		must(groups.JoinElection(c.Node(1), groups.RandomKey())).Lead(ctx, func(context.Context, uint64) error { return b.block() })
	}},
	"Update": {"", func(ctx context.Context, c cluster, b blocker) {
		must(collections.NewMap[string, int](c.Node(1), "m")).Update(ctx, "k", func(int, bool) (int, bool) { return 0, b.block() == nil })
	}},
	"Authorize": {"", func(ctx context.Context, c cluster, b blocker) {
		api := web.Handler(c.Node(1), web.Authorize(func(*http.Request) error { return b.block() }))
		api.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/api/queues/q", nil))
	}},
	"Apply": {groups.ErrMachineBusy.Error(), func(ctx context.Context, c cluster, b blocker) {
		must(groups.Join(c.Node(1), groups.RandomKey(), func() blockingMachine { return blockingMachine{b} })).Execute(ctx, struct{}{})
	}},
	"BackupFrom": {"close groups", func(_ context.Context, c cluster, b blocker) {
		must(groups.JoinElection(c.Node(1), groups.RandomKey(), groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			b.block()
			return nil, io.ErrClosedPipe
		}))))
	}},
	"Allow": {"close transport", func(ctx context.Context, c cluster, b blocker) {
		c.callWith(ctx, functions.Allow(b.accept))
	}},
	"validator of a function": {"close functions", func(ctx context.Context, c cluster, b blocker) {
		c.callWith(ctx, functions.RequireCallerTicket(b))
	}},
	"validator of a stream": {"close streams", func(_ context.Context, c cluster, b blocker) {
		must(streams.Produce[int](c.Node(1), streams.RequireTicket(b)))
		must(streams.Consume[int](c.Node(0)))
	}},
	"validator of a group": {"close the links of groups", func(_ context.Context, c cluster, b blocker) {
		key := groups.RandomKey()
		must(groups.JoinElection(c.Node(0), key, groups.RequireTicket(b.Issuer)))
		must(groups.JoinElection(c.Node(1), key, groups.RequireTicket(b)))
	}},
	"validator of a client": {"close collection clients", func(ctx context.Context, c cluster, b blocker) {
		must(collections.NewMap[string, int](c.Node(0), "m", collections.RequireTicket(b.Issuer)))
		must(collections.NewMapClient[string, int](c.Node(1), "m", collections.RequireTicket(b))).Put(ctx, "k", 0)
	}},
}

// closeWithin closes a node, and checks the duration and the error.
func closeWithin(t *testing.T, net *mosaik.Network, limit time.Duration, want string) {
	t.Helper()
	var err error
	start := time.Now()
	if !chans.WaitFor(limit, chans.Go(func() { err = net.Close() })) {
		t.Fatalf("Close has not returned after %v", limit)
	}
	t.Logf("Close returned %v after %v", err, time.Since(start))
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

// A blocked callback neither delays Close beyond its limit nor keeps the node in its groups.
func TestCloseWithBlockedCallback(t *testing.T) {
	for name, test := range blockedCallbacks {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c cluster) {
				b, key := newBlocker(), groups.RandomKey()
				defer c.Kill(1) // the cleanup would report the error of Close
				defer close(b.release)
				b.Give(t, time.Hour, c.Nodes()...)
				check(must(groups.JoinElection(c.Node(1), key)).When().Online(t.Context()))
				successor := must(groups.JoinElection(c.Node(0), key))
				check(successor.When().Online(t.Context()))
				go test.start(t.Context(), c, b)
				<-b.entered
				closeWithin(t, c.Node(1), 12*time.Second, test.want)
				c.WaitFor("the other member leads", successor.IsLeader)
			})
		})
	}
}

// These predicates run with a mutex held, so the test needs real time.
func TestCloseWithBlockedPredicate(t *testing.T) {
	for name, start := range map[string]func(*testnet.Sim, blocker){
		"functions": func(net *testnet.Sim, b blocker) {
			must(functions.NewCaller[int, int](net.Node(0), "f", functions.Require(b.accept)))
			must(functions.Serve(net.Node(1), "f", identity))
		},
		"streams": func(net *testnet.Sim, b blocker) {
			must(streams.Produce[int](net.Node(0), streams.Require(b.accept)))
			must(streams.Consume[int](net.Node(1)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			net, b := testnet.Simulated(t, 2), newBlocker()
			defer close(b.release)
			net.DiscoverAll(t.Context())
			node.Of(net.Node(0)).ShutdownGrace = 100 * time.Millisecond
			start(net, b)
			<-b.entered
			closeWithin(t, net.Node(0), time.Minute, "close "+name)
		})
	}
}

// openClosers opens a handle of each implementation of Close on node 0, and gives it something to release or to wait for.
// Collections that are not listed share the implementation of the map.
func openClosers(ctx context.Context, net *testnet.Sim) (closers []io.Closer, calls []func()) {
	key, three := groups.RandomKey(), collections.ExpectMembers(3)
	var (
		g    *groups.Group[struct{}, struct{}, struct{}]
		m    *collections.Map[string, int]
		q    *jobs.Queue[string]
		log  *collections.Log[int]
		lock *collections.Lock
		keys *collections.KeyedLock
	)
	for i := 2; i >= 0; i-- {
		n := net.Node(i)
		g, m = must(groups.JoinElection(n, key, groups.ExpectMembers(3))), must(collections.NewMap[string, int](n, "m", three))
		q, log = must(jobs.Open[string](n, "q", three)), must(collections.NewLog[int](n, "l", three))
		lock, keys = must(collections.NewLock(n, "lock", three)), must(collections.NewKeyedLock(n, "keys", three))
	}
	n := net.Node(0)
	mapClient, queueClient := must(collections.NewMapClient[string, int](n, "m")), must(jobs.Connect[string](n, "q"))
	lockClient, keysClient := must(collections.NewLockClient(n, "lock")), must(collections.NewKeyedLockClient(n, "keys"))
	logClient := must(collections.NewLogClient[int](n, "l"))
	producer, consumer := must(streams.Produce[int](n)), must(streams.Consume[int](n, streams.Named("in")))
	jsonProducer := must(streams.ProduceJSON(n, "json"))
	must(streams.Consume[int](net.Node(1)))
	must(streams.ConsumeJSON(net.Node(1), "json"))
	handler := must(functions.Serve(n, "f", func(context.Context, int) (int, error) { time.Sleep(3 * time.Second); return 0, nil }))
	caller := must(functions.NewCaller[int, int](n, "f"))

	net.WaitFor("three voters", func() bool { return g.Status().Voters == 3 })
	must(lock.Acquire(ctx))
	must(keys.Acquire(ctx, "replica"))
	must(keysClient.Acquire(ctx, "client"))
	_, _, replicaErr := m.PutEphemeral(ctx, "replica", 0)
	_, _, clientErr := mapClient.PutEphemeral(ctx, "client", 0)
	check(errors.Join(replicaErr, clientErr))
	must(q.EnqueueAll(ctx, jobs.New("a"), jobs.New("b")))
	handleJob := func(ctx context.Context, _ *jobs.Job[string]) error { <-ctx.Done(); return ctx.Err() }
	handleBatch := func(context.Context, []collections.Item[int]) error { return nil }
	untilError := func(call func() error) func() {
		return func() {
			for call() == nil {
				time.Sleep(300 * time.Millisecond)
			}
		}
	}
	closers = []io.Closer{
		g, m, q, log, lock, keys, mapClient, queueClient, logClient, lockClient, keysClient,
		producer, jsonProducer, consumer, handler, caller,
	}
	return closers, []func(){
		untilError(func() error { _, err := g.Execute(ctx, struct{}{}); return err }),
		untilError(func() error { _, err := g.Query(ctx, struct{}{}, groups.Strong); return err }),
		untilError(func() error { _, err := m.Put(ctx, "k", 0); return err }),
		untilError(func() error { return producer.Send(ctx, 0) }),
		untilError(func() error { return jsonProducer.SendText(ctx, "x") }),
		func() { q.Run(ctx, jobs.Pool{}, handleJob) },
		func() { queueClient.Run(ctx, jobs.Pool{}, handleJob) },
		func() { log.Cursor("replica").Run(ctx, handleBatch) },
		func() { logClient.Cursor("client").Run(ctx, handleBatch) },
		func() { lockClient.Acquire(ctx) },
		func() { consumer.Recv(ctx) },
		func() { caller.Call(ctx, 0) },
	}
}

// The network and all handles are closed several times at once, while calls wait for a lost quorum. If a Close waits for a
// mutex, virtual time stops and the test hangs.
func TestConcurrentClose(t *testing.T) {
	for name, delay := range map[string]struct{ handles, network time.Duration }{
		"together":               {},
		"handles first":          {network: time.Second},
		"during the drain":       {handles: time.Second},
		"while leases are freed": {handles: 9 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := testnet.Simulated(t, 3)
				net.DiscoverAll(t.Context())
				closers, calls := openClosers(t.Context(), net)
				var wg sync.WaitGroup
				for _, call := range calls {
					wg.Go(call)
				}
				time.Sleep(time.Second)
				net.Isolate(0)
				time.Sleep(time.Second / 2)
				for range 3 {
					wg.Go(func() {
						time.Sleep(delay.network)
						if err := net.Node(0).Close(); errors.Is(err, node.ErrStillRunning) {
							t.Error(err)
						}
					})
					for _, c := range closers {
						wg.Go(func() {
							time.Sleep(delay.handles)
							c.Close()
						})
					}
				}
				if !chans.WaitFor(40*time.Second, chans.Go(wg.Wait)) {
					t.Error("a call or a Close has not returned")
				}
				for i := range 3 {
					net.Kill(i) // the cleanup would report the departures that were not acknowledged
				}
			})
		})
	}
}

// The items that the HTTP API has accepted reach a slow consumer, even if that takes longer than the usual limit of Close.
func TestCloseDeliversPublishedItems(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const items = 100
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: time.Millisecond, Bandwidth: 20_000}))
		net.DiscoverAll(t.Context())
		// The program uses streams first, so they close after the HTTP API.
		_, errOther := streams.ConsumeJSON(net.Node(0), "other")
		consumer, err := streams.ConsumeJSON(net.Node(1), "items")
		if err := errors.Join(errOther, err); err != nil {
			t.Fatal(err)
		}
		api := web.Handler(net.Node(0), web.Authorize(func(*http.Request) error { return nil }))
		for range items {
			body := strings.NewReader(`"` + strings.Repeat("x", 4000) + `"`)
			w, r := httptest.NewRecorder(), httptest.NewRequest("POST", "http://localhost/api/streams/items?timeout=10s", body)
			r.Header.Set("Content-Type", "application/json")
			api.ServeHTTP(w, r)
			if w.Code != http.StatusOK {
				t.Fatalf("publish: %d %s", w.Code, w.Body)
			}
		}
		var closing sync.WaitGroup
		defer closing.Wait()
		closing.Go(func() {
			if err := net.Node(0).Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := range items {
			if _, err := consumer.Recv(ctx); err != nil {
				t.Fatalf("received %d of %d items: %v", i, items, err)
			}
		}
	})
}
