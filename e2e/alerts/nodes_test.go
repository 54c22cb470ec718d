package alerts

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// testEnv holds everything that runs during the test.
type testEnv struct {
	*testing.T
	fs      *faultyFS
	targets []target
	load    sync.WaitGroup  // the goroutines that generate load
	ctx     context.Context // canceled when the test ends

	prometheus *server // set before the faults are injected
}

// service is a network whose nodes Prometheus scrapes. A node's instance label is the service name followed by its
// index.
type service struct {
	*testnet.Net
	w    *testEnv
	name string
	stop []func() // stops the metrics server of each node
}

func newTestEnv(t *testing.T) *testEnv {
	w := &testEnv{T: t, fs: installFaultyFS(t), ctx: t.Context()}
	t.Cleanup(w.load.Wait)
	return w
}

// service starts n nodes that know each other.
func (e *testEnv) service(name string, n int, opts ...mosaik.Option) *service {
	e.Helper()
	s := &service{Net: testnet.Loopback(e.T, 0, testnet.Patience(waitTimeout)), w: e, name: name}
	for range n {
		s.add(opts...)
	}
	s.DiscoverAll(e.ctx)
	return s
}

// add starts another node.
func (s *service) add(opts ...mosaik.Option) *mosaik.Network {
	s.w.Helper()
	reg := prometheus.NewRegistry()
	return s.addWith(reg, append(opts, mosaik.WithMetrics(reg))...)
}

func (s *service) addWith(reg *prometheus.Registry, opts ...mosaik.Option) *mosaik.Network {
	s.w.Helper()
	address, stop := serveMetrics(s.w.T, reg)
	s.w.targets = append(s.w.targets, target{fmt.Sprint(s.name, len(s.stop)), address})
	s.stop = append(s.stop, stop)
	return s.Add(opts...)
}

// addOn starts another node with its store on a disk.
func (s *service) addOn(d *disk) *mosaik.Network {
	s.w.Helper()
	reg := prometheus.NewRegistry()
	store, err := pebble.Open(filepath.Join(d.dir, "store"), pebble.WithMetrics(reg))
	if err != nil {
		s.w.Fatal(err)
	}
	s.w.Cleanup(func() { store.Close() })
	return s.addWith(reg, mosaik.WithMetrics(reg), mosaik.WithStorage(store))
}

// kill simulates a crash of node i.
func (s *service) kill(i int) {
	s.stop[i]()
	s.Kill(i)
}

// repeat calls do until the test ends, and waits for delay after each call.
func (e *testEnv) repeat(delay time.Duration, do func(ctx context.Context)) {
	e.load.Go(func() {
		for e.ctx.Err() == nil {
			do(e.ctx)
			select {
			case <-time.After(delay):
			case <-e.ctx.Done():
			}
		}
	})
}

// replica holds the faults that are injected into one member's state machine.
type replica struct {
	apply   atomic.Pointer[func()]       // called before a command is applied
	restore atomic.Pointer[func() error] // called before a snapshot is restored
	diverge atomic.Bool                  // makes the snapshots differ from the other members'
}

// tally is a state machine that adds up amounts. C is the type of commands.
type tally[C interface{ amount() int }] struct {
	*replica
	sum int
}

func (*tally[C]) Signature() id.ID { return id.Of("alarm tally v1") }

func (tl *tally[C]) Apply(_ groups.ApplyContext, c C) int {
	if f := tl.apply.Load(); f != nil {
		(*f)()
	}
	tl.sum += c.amount()
	return tl.sum
}

func (tl *tally[C]) Query(struct{}) int { return tl.sum }

func (tl *tally[C]) Snapshot() (groups.View, error) {
	sum := tl.sum
	if tl.diverge.Load() {
		sum++
	}
	data, err := json.Marshal(sum)
	return groups.BytesView(data), err
}

func (tl *tally[C]) Restore(r io.Reader) error {
	if f := tl.restore.Load(); f != nil {
		if err := (*f)(); err != nil {
			return err
		}
	}
	return json.NewDecoder(r).Decode(&tl.sum)
}

// These are the command types of several versions of the program.
type (
	add     struct{ Cents int }
	addNote struct { // adds a field
		Cents int
		Note  string
	}
	addText struct{ Cents string } // is incompatible
)

func (a add) amount() int     { return a.Cents }
func (a addNote) amount() int { return a.Cents }
func (a addText) amount() int { return len(a.Cents) }

// member is a member of a group of tallies.
type member[C interface{ amount() int }] = groups.Group[C, struct{}, int]

// join joins a group on a node.
func join[C interface{ amount() int }](w *testEnv, net *mosaik.Network, name string, p *replica, opts ...groups.Option) *member[C] {
	w.Helper()
	opts = append([]groups.Option{groups.WithName(name), groups.ExpectMembers(3), groups.WithRetention(groups.Retention{Keep: 16, MaxEntries: 64}),
		groups.WithConsensus(groups.Consensus{BootstrapDelay: time.Second, Patience: 2 * time.Second})}, opts...)
	g, err := groups.Join(net, groups.KeyFrom("the key of "+name), func() *tally[C] { return &tally[C]{replica: p} }, opts...)
	if err != nil {
		w.Fatal(err)
	}
	return g
}

// group joins a group on one node per replica, and generates load on the first node.
func (s *service) group(name string, replicas []replica, opts ...groups.Option) (all []*member[add]) {
	s.w.Helper()
	for i := range replicas {
		all = append(all, join[add](s.w, s.Node(i), name, &replicas[i], opts...))
	}
	s.w.repeat(50*time.Millisecond, func(ctx context.Context) { all[0].Execute(ctx, add{1}) })
	return all
}

// errBroken is the error of injected faults.
var errBroken = errors.New("broken for the test")
