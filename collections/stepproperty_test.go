package collections_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

var stepSeeds = flag.Int("step.seeds", tier.Pick(1, 3, 100), "the number of seeds for each consumer in TestStepProperty")

// Each finished item has the effects of exactly one run of a generated handler. Even seeds have one server, which is restored from
// backups. Odd seeds have three servers, which are killed. A seed repeats the handlers and the faults, but not the order of goroutines.
func TestStepProperty(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for _, consumer := range []string{"queue", "workers", "cursor"} {
		for seed := range *stepSeeds {
			t.Run(fmt.Sprint(consumer, "/", seed), func(t *testing.T) {
				t.Parallel()
				servers := make([]stepServer, 1+seed%2*2)
				withSim(t, len(servers)+2, func(t *testing.T, net *testnet.Sim) {
					s := &stepScenario{T: t, net: net, consumer: consumer, seed: uint64(seed), servers: servers}
					s.rng = s.random("faults")
					s.play()
					s.verify()
				})
			})
		}
	}
}

// stepReceipt lists the outcomes that one run of a handler has seen. The last step of the run appends it to a log.
type stepReceipt struct {
	Items, Numbers []int
	// Keys holds the keys that the run has incremented.
	Keys []string
}

// generatedRun is one run of a generated handler. Its control flow depends only on the seed, its first item and its outcomes.
type generatedRun struct {
	*stepScenario
	sums    *counterClient
	attempt int64

	mu      sync.Mutex
	receipt stepReceipt
}

// step may fail or stall before it calls write, which it repeats after an unknown outcome.
func (r *generatedRun) step(ctx context.Context, name string, write func(context.Context) error) error {
	timeout := 20 * time.Second
	switch n := r.random(r.attempt, name).IntN(100); {
	case r.healthy.Load():
	case n < 3:
		return errStepCrash
	case n < 4:
		return collections.Permanent(errStepCrash)
	case n < 7:
		time.Sleep(3 * stepLease)
	case n < 14:
		timeout = 7 * time.Millisecond // less than a round trip
	}
	limited, cancel := context.WithTimeout(collections.Step(ctx, name), timeout)
	defer cancel()
	err := write(limited)
	if errors.Is(err, collections.ErrOutcomeUnknown) {
		again, cancel := context.WithTimeout(collections.Step(ctx, name), 20*time.Second)
		defer cancel()
		return write(again)
	}
	return err
}

// write executes one of several writes, and returns a number that describes its outcome.
func (r *generatedRun) write(ctx context.Context, path string, kind int) (outcome int, err error) {
	var seen stepReceipt
	key := fmt.Sprint(r.receipt.Items[0], path)
	err = r.step(ctx, path, func(ctx context.Context) error {
		switch kind {
		case 0:
			o, err := r.sums.Add(ctx, "counter", 1)
			outcome, seen.Numbers = o.Value, []int{o.Value}
			return err
		case 1:
			o, err := r.sums.Update(ctx, "gate", func(_ int, closed bool) (int, bool) { return 1, !closed })
			if o.OK {
				outcome = 1
			}
			return err
		default:
			o, err := r.sums.Apply(ctx, collections.MapWrite[string, int]{
				If: []collections.Condition[string, int]{{Key: "gate", Absent: true}}, Add: map[string]int{key: 1},
			})
			if o.OK {
				outcome, seen.Keys = 1, []string{key}
			}
			return err
		}
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	r.receipt.Numbers, r.receipt.Keys = append(r.receipt.Numbers, seen.Numbers...), append(r.receipt.Keys, seen.Keys...)
	return outcome, err
}

// block executes a write. Its outcome selects the nested blocks, which run in a loop or in goroutines.
func (r *generatedRun) block(ctx context.Context, path string, depth int) error {
	shape := r.random(r.receipt.Items[0], path)
	outcome, err := r.write(ctx, path, shape.IntN(3))
	if err != nil || depth == 0 {
		return err
	}
	errs := make([]error, (outcome+shape.IntN(3))%3)
	nested := func(i int) { errs[i] = r.block(ctx, fmt.Sprint(path, outcome, ".", i, "/"), depth-1) }
	if shape.IntN(2) == 0 {
		concurrently(len(errs), nested)
		return errors.Join(errs...)
	}
	for i := 0; i < len(errs) && errors.Join(errs...) == nil; i++ {
		nested(i)
	}
	return errors.Join(errs...)
}

const stepLease = time.Second

// stepServer holds the replicas of one node. A scenario uses either queue or log.
type stepServer struct {
	queue    *jobQueue
	log      *collections.Log[int]
	sums     *counterMap
	receipts *collections.Log[string]
	// all starts with the queue or the log.
	all []serverReplica
}

type serverReplica interface {
	io.Closer
	Status() collections.Status
}

// stepScenario has servers on the first nodes, and workers on the last two.
type stepScenario struct {
	*testing.T
	net      *testnet.Sim
	consumer string
	seed     uint64
	rng      *rand.Rand
	servers  []stepServer
	// items holds the items that no restore has lost.
	items    []int
	lastItem int

	workers  sync.WaitGroup
	stop     [2]context.CancelFunc
	attempts atomic.Int64
	// healthy ends the failures of handlers. redelivers is set once finished items may be delivered again.
	healthy, redelivers atomic.Bool
}

// random returns a generator that depends only on the seed and the labels.
func (s *stepScenario) random(labels ...any) *rand.Rand {
	return rand.New(rand.NewPCG(s.seed, uint64(crc32.ChecksumIEEE(fmt.Appendln(nil, labels...)))))
}

func (s *stepScenario) openSource(i int, opts ...collections.Option) {
	v := &s.servers[i]
	opts = append(opts, collections.ExpectMembers(len(s.servers)))
	if s.consumer == "queue" {
		v.queue = must(collections.NewPriorityQueue[int, string, int](s.net.Node(i), "in", opts...))
		v.all[0] = v.queue
	} else {
		v.log = must(collections.NewLog[int](s.net.Node(i), "in", opts...))
		v.all[0] = v.log
	}
}

// openServer opens the replicas of a node with options in the order of stepServer.all.
func (s *stepScenario) openServer(i int, opts [3][]collections.Option) {
	v, members := &s.servers[i], collections.ExpectMembers(len(s.servers))
	v.sums = must(collections.NewMap[string, int](s.net.Node(i), "sums", append(opts[1], members)...))
	v.receipts = must(collections.NewLog[string](s.net.Node(i), "receipts", append(opts[2], members)...))
	v.all = []serverReplica{nil, v.sums, v.receipts}
	s.openSource(i, opts[0]...)
}

func (s *stepScenario) awaitServers() {
	s.net.WaitFor("all servers vote", func() bool {
		for _, v := range s.servers {
			for _, c := range v.all {
				if status := c.Status(); !status.Online || status.Group.Voters != len(s.servers) {
					return false
				}
			}
		}
		return true
	})
}

func (s *stepScenario) startWorker(i int) {
	node, sizes := s.net.Node(len(s.servers)+i), s.random(s.rng.Int())
	sums, receipts := must(collections.NewMapClient[string, int](node, "sums")), must(collections.NewLogClient[string](node, "receipts"))
	handle := func(ctx context.Context, items ...int) error { return s.handle(ctx, sums, receipts, items) }
	ctx, stop := context.WithCancel(s.Context())
	s.stop[i] = stop
	pool := collections.Pool{Workers: 3, Lease: stepLease}
	if s.consumer == "queue" {
		queue := must(collections.NewPriorityQueueClient[int, string, int](node, "in"))
		s.keepRunning(ctx, func() {
			queue.RunPool(ctx, pool, func(ctx context.Context, j *intJob) error { return handle(ctx, j.Entry().Value) })
		})
		return
	}
	log := must(collections.NewLogClient[int](node, "in", collections.LeaseTime(stepLease)))
	s.keepRunning(ctx, func() {
		if s.consumer == "workers" {
			log.Workers("c").RunPool(ctx, pool, func(ctx context.Context, j *collections.LogJob[int]) error { return handle(ctx, j.Item().Value) })
			return
		}
		log.Cursor("c").Run(ctx, func(ctx context.Context, batch []collections.Item[int]) error {
			var items []int
			for _, item := range batch {
				items = append(items, item.Value)
			}
			return handle(ctx, items...)
		}, collections.BatchSize(1+sizes.IntN(5)))
	})
}

func (s *stepScenario) keepRunning(ctx context.Context, run func()) {
	s.workers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			run()
		}
	})
}

func (s *stepScenario) handle(ctx context.Context, sums *counterClient, receipts *collections.LogClient[string], items []int) error {
	r := &generatedRun{stepScenario: s, sums: sums, attempt: s.attempts.Add(1), receipt: stepReceipt{Items: items}}
	if r.attempt%2 == 0 { // the handler continues after it has lost its lease
		ctx = context.WithoutCancel(ctx)
	}
	err := r.block(ctx, "/", 3)
	if err == nil {
		err = r.step(ctx, "receipt", func(ctx context.Context) error {
			_, err := receipts.Append(ctx, string(must(json.Marshal(r.receipt))))
			return err
		})
	}
	if testing.Verbose() {
		s.Logf("%s: attempt %d: %+v: %v", time.Now().Format("04:05.000"), r.attempt, r.receipt, err)
	}
	switch {
	case err == nil: // the handler may also fail after its last write
		return r.step(ctx, "end", func(context.Context) error { return nil })
	case errors.Is(err, collections.ErrStepReused):
		s.Errorf("items %v: %v", items, err)
	case errors.Is(err, collections.ErrAlreadyFinished) && s.redelivers.Load():
		return nil
	}
	return err
}

// produce adds items, and gives the workers time to start on them.
func (s *stepScenario) produce() {
	for range 6 {
		s.lastItem++
		s.items = append(s.items, s.lastItem)
		if v := s.servers[0]; s.consumer == "queue" {
			must(v.queue.Enqueue(s.Context(), intSpec{Priority: s.rng.IntN(3), Key: fmt.Sprint(s.lastItem), Value: s.lastItem}))
		} else {
			must(v.log.Append(s.Context(), s.lastItem))
		}
	}
	time.Sleep(time.Duration(s.rng.IntN(200)) * time.Millisecond)
}

func (s *stepScenario) play() {
	s.net.SetLinks(testnet.Link{Delay: 5 * time.Millisecond, Jitter: 2 * time.Millisecond})
	for i := range s.servers {
		s.openServer(i, [3][]collections.Option{})
	}
	s.awaitServers()
	defer s.workers.Wait()
	for i := range s.stop {
		s.startWorker(i)
		defer func() { s.stop[i]() }()
	}
	faults := map[string]func(){"kill a worker": s.killWorker, "expire leases": s.expireLeases, "rewind": s.rewind}
	if len(s.servers) == 1 {
		faults["restore all"], faults["restore the source"] = s.restoreAll, s.restoreSource
	} else {
		faults["kill a server"] = s.killServer
	}
	names := slices.Repeat(slices.Sorted(maps.Keys(faults)), tier.Pick(1, 1, 3))
	for _, i := range s.rng.Perm(len(names)) {
		s.produce()
		s.Logf("after item %d: %s", s.lastItem, names[i])
		faults[names[i]]()
		time.Sleep(2 * stepLease)
	}
	s.produce()
	if s.seed%4 == 2 {
		time.Sleep(11 * time.Minute) // dead letters outlast idempotency keys
	}
	s.drain()
}

func (s *stepScenario) killWorker() {
	i := s.rng.IntN(2)
	s.net.Kill(len(s.servers) + i)
	s.stop[i]()
	s.net.Restart(len(s.servers) + i)
	s.startWorker(i)
}

func (s *stepScenario) killServer() {
	i := s.rng.IntN(len(s.servers))
	s.net.Kill(i)
	time.Sleep(time.Second)
	s.net.Restart(i)
	s.openServer(i, [3][]collections.Option{})
	s.awaitServers()
}

func (s *stepScenario) expireLeases() {
	s.net.Isolate(len(s.servers) + s.rng.IntN(2))
	time.Sleep(2 * stepLease)
	s.net.Heal()
}

// rewind moves a consumer of the log back. A queue has no position, so its jobs change their order instead.
func (s *stepScenario) rewind() {
	switch v := s.servers[0]; s.consumer {
	case "queue":
		for _, item := range s.items {
			must(v.queue.SetPriority(s.Context(), fmt.Sprint(item), s.rng.IntN(3)))
		}
	case "workers":
		s.redelivers.Store(true)
		must(0, v.log.Workers("c").Seek(s.Context(), collections.Oldest()))
	default:
		s.redelivers.Store(true)
		must(0, v.log.Cursor("c").Seek(s.Context(), collections.Oldest()))
	}
}

// restoreAll takes a backup while handlers are between their steps, and restores it while they work on later items.
func (s *stepScenario) restoreAll() {
	s.net.Isolate(0) // makes the three backups consistent
	time.Sleep(20 * time.Millisecond)
	restore := backUp(s.T, s.net.Node(0))
	s.net.Heal()
	kept := len(s.items)
	time.Sleep(stepLease / 2)
	s.produce()
	s.net.Kill(0)
	s.net.Restart(0)
	s.items = s.items[:kept]
	s.openServer(0, [3][]collections.Option{{restore("in")}, {restore("sums")}, {restore("receipts")}})
	s.awaitServers()
}

// restoreSource restores only the queue or the log, which then delivers finished items again.
func (s *stepScenario) restoreSource() {
	restore := backUp(s.T, s.net.Node(0))
	time.Sleep(stepLease / 5)
	if s.consumer == "cursor" { // the backup lacks the bounds of later batches, so the steps of an unfinished one would be rejected
		s.drain()
	}
	s.redelivers.Store(true)
	s.servers[0].all[0].Close()
	s.openSource(0, restore("in"))
	s.awaitServers()
}

// drain retries dead letters until all items are finished.
func (s *stepScenario) drain() {
	s.healthy.Store(true)
	defer s.healthy.Store(false)
	for deadline := time.Now().Add(6 * time.Minute); !s.retryRemaining(); time.Sleep(time.Second) {
		if time.Now().After(deadline) {
			s.Fatal("some items stay unfinished")
		}
	}
}

// retryRemaining retries the dead letters, and reports whether all items are finished.
func (s *stepScenario) retryRemaining() (finished bool) {
	v, ctx := s.servers[0], s.Context()
	if s.consumer == "queue" {
		must(v.queue.RetryFailed(ctx))
		return v.queue.Len() == 0
	}
	info := must(v.log.Info(ctx))
	if s.consumer == "workers" {
		return len(info.Workers) > 0 && must(v.log.Workers("c").RetryFailed(ctx)) == 0 && info.Workers[0].Lag == 0
	}
	return len(info.Cursors) > 0 && info.Cursors[0].Lag == 0
}

// verify checks that each item has one receipt, and that the receipts account for all effects.
func (s *stepScenario) verify() {
	var all stepReceipt
	v := s.servers[0]
	for item, err := range v.receipts.Read(s.Context(), collections.Oldest(), collections.Next()) {
		var r stepReceipt
		must(0, json.Unmarshal([]byte(must(item, err).Value), &r))
		all = stepReceipt{append(all.Items, r.Items...), append(all.Numbers, r.Numbers...), append(all.Keys, r.Keys...)}
	}
	slices.Sort(all.Items)
	if !slices.Equal(all.Items, s.items) {
		s.Errorf("the receipts are for the items\n%v, want\n%v", all.Items, s.items)
	}
	slices.Sort(all.Numbers)
	for i, n := range all.Numbers {
		if n != i+1 {
			s.Errorf("the receipts have the number %d in place of %d", n, i+1)
			break
		}
	}
	must(0, v.sums.Strong(s.Context()))
	surplus := maps.Collect(v.sums.All())
	surplus["counter"] -= len(all.Numbers)
	for _, key := range all.Keys {
		surplus[key]--
	}
	maps.DeleteFunc(surplus, func(key string, n int) bool { return n == 0 || key == "gate" })
	if len(surplus) > 0 {
		s.Errorf("the map differs from the receipts by %v", surplus)
	}
}
