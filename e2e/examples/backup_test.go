package examples

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var backupRounds = flag.Int("backup.rounds", 0, "number of restores of each service in TestBackupMix (default: by tier)")

// roundsPerLane is the number of restores of one installation. Installations run in parallel, because a round mostly waits.
const roundsPerLane = 17

// subject is a service whose clients keep running while its servers are lost and restored.
type subject struct {
	network string
	// groups lists the groups from the last stage to the first, which is the worst order for separate backups.
	groups []string
	server func(dir string) *exec.Cmd
	// feed adds some input.
	feed func()
	// progress returns a number that grows while the last stage works.
	progress func(context.Context) (int, error)
	// check compares the service's state with an independent replay of its input.
	check func(context.Context) error
}

var subjects = map[string]func(*host) subject{"orderbook": orderbookSubject, "shop": shopSubject}

// Each round takes a backup under load while a server is killed, which also moves leaderships. It then loses all servers,
// restores the backup on empty hosts, and lets the service continue.
func TestBackupMix(t *testing.T) {
	tier.Need(t, tier.CI, "each round bootstraps a cluster")
	t.Parallel()
	rounds := *backupRounds
	if rounds == 0 {
		rounds = tier.Pick(0, 1, 50)
	}
	for name, open := range subjects {
		for first := 0; first < rounds; first += roundsPerLane {
			t.Run(fmt.Sprint(name, "/", first), func(t *testing.T) {
				m := startMix(newHost(t), open)
				for round := first; round < min(first+roundsPerLane, rounds); round++ {
					all := m.backUp()
					if err := m.restoreAndCheck([]string{all}); err != nil {
						t.Fatalf("round %d: %v", round, err)
					}
					t.Logf("round %d agrees", round)
				}
			})
		}
	}
}

// The checks of the mix detect groups that were saved one after another.
func TestBackupMixDetectsSeparateBackups(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for a check to time out")
	t.Parallel()
	for name, open := range subjects {
		t.Run(name, func(t *testing.T) {
			m := startMix(newHost(t), open)
			var restores [][]string
			for _, group := range m.groups {
				restores = append(restores, []string{m.backUp(), "--only", group})
			}
			err := m.restoreAndCheck(restores...)
			t.Log(err)
			if err == nil {
				t.Error("the service agrees with the replay")
			}
		})
	}
}

// mix runs the servers of a subject.
type mix struct {
	*host
	subject
	servers []*service
	dirs    []string
	loaded  atomic.Bool
}

func startMix(h *host, open func(*host) subject) *mix {
	m := &mix{host: h, subject: open(h)}
	var feeder sync.WaitGroup
	h.t.Cleanup(feeder.Wait)
	feeder.Go(func() {
		for backoff.Sleep(h.t.Context(), 20*time.Millisecond) {
			if m.loaded.Load() {
				m.feed()
			}
		}
	})
	m.replaceServers()
	return m
}

// tool returns a run of the mosaik command on the host.
func (h *host) tool(args ...string) *exec.Cmd {
	cmd := exec.Command("mosaik", args...)
	cmd.Env = append(os.Environ(), local.Env+"="+h.registry)
	return cmd
}

// replaceServers kills all servers, and starts three with new directories. Each restore holds arguments of "mosaik restore".
func (m *mix) replaceServers(restores ...[]string) {
	for i, s := range m.servers {
		s.stop()
		if err := os.RemoveAll(m.dirs[i]); err != nil {
			m.t.Fatal(err)
		}
	}
	m.servers, m.dirs = nil, []string{m.t.TempDir(), m.t.TempDir(), m.t.TempDir()}
	for _, dir := range m.dirs[:2+rand.N(2)] { // a majority is enough
		for _, args := range restores {
			proctest.MustRun(m.t, m.tool(append([]string{"restore", "--data", dir}, args...)...))
		}
	}
	for _, dir := range m.dirs {
		m.servers = append(m.servers, supervise(m.t, func() *exec.Cmd { return m.server(dir) }, func(string) {}, func(*proctest.Process) {}))
	}
}

// eventually returns the last error of check, unless it succeeds in time.
func (m *mix) eventually(check func(context.Context) error) (last error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), proctest.Timeout)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return last
		}
	}
}

// work starts the load, and waits until the last stage has made progress.
func (m *mix) work() error {
	m.loaded.Store(true)
	before := -1
	return m.eventually(func(ctx context.Context) error {
		n, err := m.progress(ctx)
		if err == nil && before < 0 {
			before = n
		}
		if err == nil && n < before+5 {
			err = fmt.Errorf("the service makes no progress at %d", n)
		}
		return err
	})
}

// backUp returns the directory of a backup. It kills a server at about the same time, and repeats a backup that reports a failure.
func (m *mix) backUp() (dir string) {
	if err := m.work(); err != nil {
		m.t.Fatal(err)
	}
	var killer sync.WaitGroup
	defer killer.Wait()
	killer.Go(func() {
		time.Sleep(rand.N(300 * time.Millisecond))
		m.servers[rand.N(len(m.servers))].kills <- struct{}{}
	})
	err := m.eventually(func(context.Context) error {
		dir = filepath.Join(m.t.TempDir(), "backup")
		out, err := proctest.Run(m.t, m.tool("backup", m.network, dir))
		if err != nil || strings.Contains(out, "not consistent") {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
	return dir
}

// restoreAndCheck replaces the servers after further writes, and checks the service once it has processed further input.
func (m *mix) restoreAndCheck(restores ...[]string) error {
	if err := m.work(); err != nil {
		m.t.Fatal(err)
	}
	m.loaded.Store(false)
	m.replaceServers(restores...)
	err := m.work()
	m.loaded.Store(false)
	if err != nil {
		return err
	}
	return m.eventually(m.check)
}

// orderbookSubject relies on a gateway that exits when it learns of lost writes, and then reads its input again.
func orderbookSubject(h *host) subject {
	p, o := &pipeline{host: h, audited: make(map[string]bool)}, openObserver(h.t, h.registry)
	p.start(p.feed(0), "gateway", "a")
	p.start(func(*proctest.Process) {}, "settle")
	return subject{
		network: "example orderbook", groups: []string{"balances", "fills", "book", "orders"},
		server: func(dir string) *exec.Cmd { return h.command("orderbook", "server", dir) },
		feed:   p.addOrders, progress: o.fills.Len,
		check: func(ctx context.Context) error {
			p.mu.Lock()
			want := matchOrders(p.input[0])
			p.mu.Unlock()
			if fills, err := readAll(ctx, o.fills); err != nil || !slices.Equal(fills, want) {
				return fmt.Errorf("the log has %d fills, which differ from the %d of the replay (%v)", len(fills), len(want), err)
			}
			balances := make(map[string]int64)
			for _, f := range want {
				balances[f.Buyer] -= f.Price * f.Amount
				balances[f.Seller] += f.Price * f.Amount
			}
			return checkTotals(ctx, o.balances, balances)
		},
	}
}

func checkTotals(ctx context.Context, m *collections.MapClient[string, int64], want map[string]int64) error {
	for _, key := range slices.Sorted(maps.Keys(want)) {
		if got, _, err := m.Get(ctx, key); err != nil || got != want[key] {
			return fmt.Errorf("the total of %s is %d, want %d (%v)", key, got, want[key], err)
		}
	}
	return nil
}

// shop ships orders, which are numbered from 1. A worker locks the customer, logs the shipment and charges the order's number.
type shop struct {
	t       *testing.T
	jobs    *collections.PriorityQueueClient[int, int64, int64]
	locks   *collections.KeyedLockClient
	events  *collections.LogClient[int64]
	charges *collections.MapClient[string, int64]

	orders  atomic.Int64
	shipped atomic.Int64  // an order that was shipped recently
	token   atomic.Uint64 // a fencing token that has been granted
}

func customerOf(order int64) string { return fmt.Sprint("customer-", order%16) }

func shopSubject(h *host) subject {
	net, err := mosaik.New(h.t.Context(), "shop", mosaik.WithDiscovery(discovery.Config{RegistryDir: h.registry}))
	if err != nil {
		h.t.Fatal(err)
	}
	var running sync.WaitGroup
	h.t.Cleanup(func() {
		running.Wait()
		net.Close()
	})
	s := &shop{t: h.t}
	var errs [4]error
	s.jobs, errs[0] = collections.NewPriorityQueueClient[int, int64, int64](net, "jobs")
	s.locks, errs[1] = collections.NewKeyedLockClient(net, "customers", collections.LeaseTime(time.Second))
	s.events, errs[2] = collections.NewLogClient[int64](net, "events")
	s.charges, errs[3] = collections.NewMapClient[string, int64](net, "charges")
	if err := errors.Join(errs[:]...); err != nil {
		h.t.Fatal(err)
	}
	running.Go(func() { s.produce(h.t.Context()) })
	for range 4 {
		running.Go(func() { s.work(h.t.Context()) })
	}
	return subject{
		network: "shop", groups: []string{"charges", "events", "customers", "jobs"},
		server: func(dir string) *exec.Cmd {
			return h.tool("node", "shop", "--data", dir, "--members", "3", "--log", "error",
				"--queue", "jobs", "--keyedlock", "customers", "--event-log", "events", "--map", "charges")
		},
		feed: s.feed, progress: s.events.Len, check: s.check,
	}
}

// feed adds an order, but only rarely while the workers are far behind.
func (s *shop) feed() {
	if s.orders.Load() < s.shipped.Load()+20 || rand.N(20) == 0 { // only a write tells the producer of a restore
		s.orders.Add(1)
	}
}

// produce enqueues each order. It goes back only if the queue reports lost writes.
func (s *shop) produce(ctx context.Context) {
	for next, lost := int64(1), false; backoff.Sleep(ctx, time.Millisecond); {
		if lost {
			last, _, err := s.jobs.LastSequence(ctx, "orders")
			next, lost = int64(last)+1, err != nil
		} else if next <= s.orders.Load() {
			_, err := s.jobs.Push(collections.WithSequence(ctx, "orders", uint64(next)), 0, next, next)
			lost = errors.Is(err, collections.ErrWritesLost)
			if err == nil {
				next++
			}
		}
	}
}

func (s *shop) work(ctx context.Context) {
	for backoff.Sleep(ctx, time.Millisecond) {
		job, err := s.jobs.Take(ctx, time.Second)
		if err != nil {
			continue
		}
		if order := job.Entry().Value; s.ship(ctx, order) == nil {
			s.shipped.Store(order)
			_ = job.Done(ctx) // after a failure, the job runs again
		} else {
			_ = job.Return(ctx, 0)
		}
	}
}

func (s *shop) ship(ctx context.Context, order int64) error {
	earlier := s.token.Load()
	lease, err := s.locks.Acquire(ctx, customerOf(order))
	if err != nil {
		return err
	}
	defer lease.Release(ctx)
	s.token.Store(lease.Token())
	if lease.Token() <= earlier {
		s.t.Errorf("the fencing token after %d is %d", earlier, lease.Token())
	}
	once := collections.WithSequence(ctx, "shipping", uint64(order))
	if _, err := s.events.Append(once, order); err != nil {
		return err
	}
	_, err = s.charges.Add(once, customerOf(order), order)
	return err
}

func (s *shop) check(ctx context.Context) error {
	var want []int64
	charges := make(map[string]int64)
	for order := int64(1); order <= s.orders.Load(); order++ {
		want = append(want, order)
		charges[customerOf(order)] += order
	}
	shipped, err := readAll(ctx, s.events)
	slices.Sort(shipped)
	if err != nil || !slices.Equal(shipped, want) {
		return fmt.Errorf("the log has %d shipments, which differ from the %d orders (%v)", len(shipped), len(want), err)
	}
	return checkTotals(ctx, s.charges, charges)
}
