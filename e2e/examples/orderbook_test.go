package examples

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// order and fill are the items of the example's logs.
type (
	order struct {
		Trader        string
		Buy           bool
		Price, Amount int64
	}
	fill struct {
		Buyer, Seller string
		Price, Amount int64
	}
)

// matchOrders is a second implementation of the example's matching engine.
func matchOrders(orders []order) (fills []fill) {
	var resting []order
	for _, o := range orders {
		for o.Amount > 0 {
			best := -1
			for i, r := range resting {
				crosses := o.Buy && r.Price <= o.Price || !o.Buy && r.Price >= o.Price
				better := best < 0 || o.Buy && r.Price < resting[best].Price || !o.Buy && r.Price > resting[best].Price
				if r.Amount > 0 && r.Buy != o.Buy && crosses && better {
					best = i
				}
			}
			if best < 0 {
				resting = append(resting, o)
				break
			}
			r := &resting[best]
			f := fill{o.Trader, r.Trader, r.Price, min(o.Amount, r.Amount)}
			if r.Buy {
				f.Buyer, f.Seller = r.Trader, o.Trader
			}
			fills, o.Amount, r.Amount = append(fills, f), o.Amount-f.Amount, r.Amount-f.Amount
		}
	}
	return fills
}

// service is a process of the pipeline. A supervisor restarts it whenever it exits, until the service is stopped.
type service struct {
	kills chan struct{}
	stop  func()
}

// supervise runs a command as a service. feed writes the input of each process, and returns when that fails.
func supervise(t *testing.T, command func() *exec.Cmd, onLine func(string), feed func(*proctest.Process)) *service {
	ctx, cancel := context.WithCancel(t.Context())
	var supervisor sync.WaitGroup
	s := &service{make(chan struct{}), func() { cancel(); supervisor.Wait() }}
	t.Cleanup(s.stop)
	supervisor.Go(func() {
		for ctx.Err() == nil {
			p, err := proctest.TryStart(t, command(), proctest.OnLine(onLine))
			if err != nil {
				t.Error(err)
				return
			}
			supervisor.Go(func() { feed(p) })
			select {
			case <-s.kills:
			case <-p.Exited():
			case <-ctx.Done():
			}
			p.Kill()
			time.Sleep(200 * time.Millisecond) // the supervisor's restart delay
		}
	})
	return s
}

// pipeline is a running order pipeline.
type pipeline struct {
	*host
	mu      sync.Mutex // guards the following fields
	input   [2][]order // of each gateway
	audited map[string]bool
}

func (p *pipeline) start(feed func(*proctest.Process), args ...string) *service {
	return supervise(p.t, func() *exec.Cmd { return p.command("orderbook", args...) }, func(line string) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.audited[line] = true
	}, feed)
}

// feed returns a function that writes a gateway's whole input from the first line, and then follows it.
func (p *pipeline) feed(gateway int) func(*proctest.Process) {
	return func(process *proctest.Process) {
		for sent := 0; ; {
			p.mu.Lock()
			pending := p.input[gateway][sent:]
			p.mu.Unlock()
			for _, o := range pending {
				fmt.Fprintln(process, o.Trader, map[bool]string{true: "buy", false: "sell"}[o.Buy], o.Amount, o.Price)
			}
			sent += len(pending)
			select {
			case <-process.Exited():
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}
}

// addOrders adds an order to the input of each gateway. The name of a trader starts with the number of its gateway.
func (p *pipeline) addOrders() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.input {
		o := order{fmt.Sprint(i, "-trader-", rand.N(5)), rand.N(2) == 0, 95 + rand.Int64N(10), 1 + rand.Int64N(20)}
		p.input[i] = append(p.input[i], o)
	}
}

// Each kind of process, and all servers at once, are killed under load. No order or fill is lost or doubled, and an
// audit service that was down sees every fill.
func TestOrderPipelineSurvivesKills(t *testing.T) {
	p, noInput := &pipeline{host: newHost(t), audited: make(map[string]bool)}, func(*proctest.Process) {}
	var servers []*service
	for range 3 {
		servers = append(servers, p.start(noInput, "server", t.TempDir()))
	}
	gateways := []*service{p.start(p.feed(0), "gateway", "a"), p.start(p.feed(1), "gateway", "b")}
	settlers := []*service{p.start(noInput, "settle"), p.start(noInput, "settle")}
	auditor := p.start(noInput, "audit")
	observer := openObserver(t, p.registry)

	// load adds orders until the pipeline has produced more fills, and then a burst that is in progress when it returns.
	load := func() {
		before := -1
		observer.await("more fills", func(ctx context.Context) error {
			p.addOrders()
			n, err := observer.fills.Len(ctx)
			if err == nil && before < 0 {
				before = n
			}
			if err == nil && n < before+5 {
				err = fmt.Errorf("%d fills", n)
			}
			return err
		})
		for range 30 {
			p.addOrders()
		}
		time.Sleep(rand.N(100 * time.Millisecond))
	}
	kill := func(victims ...*service) {
		load()
		for _, s := range victims {
			s.kills <- struct{}{}
		}
	}
	for round := range tier.Pick(1, 1, 9) {
		kill(gateways[round%2])
		kill(settlers[round%2])
		kill(auditor)
		kill(servers[round%3])
		auditor.stop()
		kill(servers...)
		load()
		auditor = p.start(noInput, "audit")
	}
	observer.await("the end of the pipeline", func(ctx context.Context) error { return p.verify(ctx, observer) })
	t.Logf("%d orders, %d fills", 2*len(p.input[0]), len(p.audited))
}

// verify returns an error unless each stage has processed all input exactly once.
func (p *pipeline) verify(ctx context.Context, o *observer) error {
	orders, err := readAll(ctx, o.orders)
	if err != nil {
		return err
	}
	for i, want := range p.input {
		got := slices.DeleteFunc(slices.Clone(orders), func(o order) bool { return !strings.HasPrefix(o.Trader, fmt.Sprint(i)) })
		if !slices.Equal(got, want) {
			return fmt.Errorf("the log has %d orders of gateway %d, which differ from its %d lines", len(got), i, len(want))
		}
	}
	fills, err := readAll(ctx, o.fills)
	if want := matchOrders(orders); err != nil || !slices.Equal(fills, want) {
		return fmt.Errorf("the log has %d fills, which differ from the expected %d (%v)", len(fills), len(want), err)
	}
	balances, lines := make(map[string]int64), make(map[string]bool)
	for i, f := range fills {
		balances[f.Buyer] -= f.Price * f.Amount
		balances[f.Seller] += f.Price * f.Amount
		lines[fmt.Sprintf("fill %d: %s buys %d from %s at %d", i+1, f.Buyer, f.Amount, f.Seller, f.Price)] = true
	}
	for trader, want := range balances {
		if got, _, err := o.balances.Get(ctx, trader); err != nil || got != want {
			return fmt.Errorf("the balance of %s is %d, want %d (%v)", trader, got, want, err)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !maps.Equal(p.audited, lines) {
		return fmt.Errorf("the audit service printed %d different lines for %d fills", len(p.audited), len(lines))
	}
	return nil
}

// observer has clients for the pipeline's collections.
type observer struct {
	t        *testing.T
	orders   *collections.LogClient[order]
	fills    *collections.LogClient[fill]
	balances *collections.MapClient[string, int64]
}

func openObserver(t *testing.T, registry string) *observer {
	net, err := mosaik.New(t.Context(), "example orderbook", mosaik.WithDiscovery(discovery.Config{RegistryDir: registry}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { net.Close() })
	o := &observer{t: t}
	if o.orders, err = collections.NewLogClient[order](net, "orders"); err == nil {
		o.fills, err = collections.NewLogClient[fill](net, "fills")
	}
	if err == nil {
		o.balances, err = collections.NewMapClient[string, int64](net, "balances")
	}
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// await waits until check succeeds.
func (o *observer) await(what string, check func(context.Context) error) {
	o.t.Helper()
	ctx, cancel := context.WithTimeout(o.t.Context(), 2*proctest.Timeout)
	defer cancel()
	for last := error(nil); ; time.Sleep(50 * time.Millisecond) {
		err := check(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			o.t.Fatalf("timed out waiting for %s: %v", what, last)
		}
		last = err
	}
}

func readAll[T any](ctx context.Context, log *collections.LogClient[T]) (all []T, err error) {
	for item, err := range log.Read(ctx, collections.Oldest(), collections.Next()) {
		if err != nil {
			return nil, err
		}
		all = append(all, item.Value)
	}
	return all, nil
}
