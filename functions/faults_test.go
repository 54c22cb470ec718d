package functions_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// faultRunDuration returns the duration of a fault run in virtual time.
func faultRunDuration() time.Duration {
	return tier.Pick(30*time.Second, 30*time.Second, 10*time.Minute)
}

// workload runs handlers on three nodes and callers on two more. A handler is served again when its node restarts.
type workload struct {
	t   *testing.T
	net *testnet.Sim

	numbers   atomic.Uint64
	succeeded atomic.Uint64

	mu      sync.Mutex // guards all following fields
	starts  map[uint64]int
	lastOK  map[int]time.Time // by node
	longest map[int]time.Duration
}

const handlers = 3 // the handlers run on the first nodes

func newWorkload(t *testing.T, net *testnet.Sim) *workload {
	l := &workload{t: t, net: net, starts: make(map[uint64]int), lastOK: make(map[int]time.Time), longest: make(map[int]time.Duration)}
	serve := func(i int, node *mosaik.Network) {
		if i >= handlers {
			return
		}
		if _, err := functions.Serve(node, "job", l.job, functions.Concurrency(8), functions.Queue(8)); err != nil {
			t.Error(err)
		}
	}
	for i := range handlers {
		serve(i, net.Node(i))
	}
	net.OnRestart(serve)
	return l
}

// job records that a call has started, and takes up to 200 ms.
func (w *workload) job(ctx context.Context, call uint64) (uint64, error) {
	w.mu.Lock()
	w.starts[call]++
	w.mu.Unlock()
	select {
	case <-time.After(rand.N(200 * time.Millisecond)):
		return call, nil
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// run makes ten concurrent calls from each caller's node until ctx is done.
func (w *workload) run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for i := handlers; i < w.net.Len(); i++ {
		c := caller[uint64, uint64](w.t, w.net.Node(i), "job")
		available(w.t, c, handlers)
		w.lastOK[i] = time.Now()
		for range 10 {
			work.Go(func() {
				for ctx.Err() == nil {
					w.call(i, c)
				}
			})
		}
	}
}

func (w *workload) call(from int, c *functions.Caller[uint64, uint64]) {
	call, allowed := w.numbers.Add(1), time.Duration(1+rand.IntN(10_000))*time.Millisecond
	ctx, cancel := context.WithTimeout(w.t.Context(), allowed)
	defer cancel()
	started := time.Now()
	got, err := c.Call(ctx, call)
	if took := time.Since(started); took > allowed+100*time.Millisecond {
		w.t.Errorf("call %d took %v with a timeout of %v: %v", call, took, allowed, err)
	}
	own, failed := errors.AsType[*functions.Error](err)
	w.mu.Lock()
	defer w.mu.Unlock()
	begun := w.starts[call]
	switch {
	case err == nil && (got != call || begun != 1), failed && begun != 1:
		w.t.Errorf("call %d returned %d, %v, and started %d times", call, got, own, begun)
	case errors.Is(err, functions.ErrNotBegun) && begun != 0:
		w.t.Errorf("call %d started, but failed with: %v", call, err)
	case err == nil:
		w.succeeded.Add(1)
		w.longest[from] = max(w.longest[from], time.Since(w.lastOK[from]))
		w.lastOK[from] = time.Now()
	}
}

// check verifies that no call started twice and that enough calls succeeded.
func (w *workload) check(atLeast uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for call, n := range w.starts {
		if n > 1 {
			w.t.Errorf("call %d started %d times", call, n)
		}
	}
	w.t.Logf("%d of %d calls succeeded; the longest times without a response were %v", w.succeeded.Load(), w.numbers.Load(), w.longest)
	if n := w.succeeded.Load(); n < atLeast {
		w.t.Errorf("only %d calls succeeded", n)
	}
}

// Nodes randomly crash, freeze and are partitioned. No call starts twice, and each call returns by its deadline with a
// correct outcome.
func TestRandomFaults(t *testing.T) {
	simulated(t, 5, func(t *testing.T, net *testnet.Sim) {
		l := newWorkload(t, net)
		schedule := net.RandomSchedule(faultRunDuration(), testnet.Split, testnet.OneWay, testnet.Broken, testnet.Slow, testnet.Lossy, testnet.Freeze, testnet.Crash, testnet.Resets)
		// callers do not crash
		schedule = slices.DeleteFunc(schedule, func(f testnet.Fault) bool { return f.Kind == testnet.Crash && f.Nodes[0] >= handlers })
		ctx, cancel := context.WithCancel(t.Context())
		var playing sync.WaitGroup
		playing.Go(func() {
			defer cancel()
			time.Sleep(time.Second)
			net.Play(ctx, schedule)
		})
		l.run(ctx)
		playing.Wait()
		l.check(100)
	})
}

// While two of three handlers crash, freeze and are partitioned, calls fail over within 1 s of a crash and within 7 s
// of a handler becoming unresponsive.
func TestOneHealthyHandler(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, c := range []struct {
		name  string
		kinds []testnet.FaultKind
		most  time.Duration
	}{
		{"crashes", []testnet.FaultKind{testnet.Crash}, time.Second},
		{"silence", []testnet.FaultKind{testnet.Freeze, testnet.Split, testnet.Crash}, 7 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			simulated(t, 5, func(t *testing.T, net *testnet.Sim) {
				l := newWorkload(t, net)
				schedule := net.RandomSchedule(faultRunDuration(), c.kinds...)
				for i := range schedule {
					schedule[i].Nodes = []int{rand.IntN(2)}
				}
				ctx, cancel := context.WithCancel(t.Context())
				var playing sync.WaitGroup
				playing.Go(func() {
					defer cancel()
					time.Sleep(time.Second)
					net.Play(ctx, schedule)
				})
				l.run(ctx)
				playing.Wait()
				l.check(1000)
				for node, gap := range l.longest {
					if gap > c.most {
						t.Errorf("node %d had no response for %v", node, gap)
					}
				}
			})
		})
	}
}
