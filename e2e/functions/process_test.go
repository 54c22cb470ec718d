//go:build linux

package functions

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// worker is a handler process that can be restarted.
type worker struct {
	net               *netlab.Network // nil means loopback
	host              int             // index in net
	*proctest.Process                 // the current process
}

func (w *worker) start(t *testing.T, network string, started func(call uint64)) {
	cmd := proctest.Self(childName + "=" + network)
	if w.net != nil {
		cmd.Env = append(cmd.Env, childListen+"="+w.addr())
	}
	w.Process = proctest.Start(t, cmd,
		proctest.Via(func(start func() error) error { return w.net.Inside(w.host, start) }),
		proctest.OnLine(func(line string) {
			if call, err := strconv.ParseUint(line, 10, 64); err == nil {
				started(call)
			}
		}))
}

func (w *worker) addr() string { return w.net.Addr(w.host) + ":4001" }

// All handler processes except one are randomly killed, suspended and partitioned. No call starts twice, each call
// returns by its deadline, and calls keep succeeding. The time limits grow by the measured delay of timers.
func TestProcesses(t *testing.T) {
	if !netlab.Private() && tier.Current() > tier.Default { // The default tier falls back to loopback.
		tier.Unavailable(t, "network namespaces are not available")
	}
	length := tier.Pick(10*time.Second, 10*time.Second, time.Minute)
	const maxOverrun, maxStall = 100 * time.Millisecond, 7 * time.Second
	network := fmt.Sprint("functions in processes ", rand.Uint64())
	var mu sync.Mutex // guards all following variables
	started := make(map[uint64]int)
	outcomes := make(map[uint64]int) // how often each call started, according to its result
	var calls, succeeded uint64
	var overrun time.Duration // longest time by which a call exceeded its timeout
	var lag time.Duration     // largest observed timer delay, which a busy host adds to all durations
	recordStart := func(call uint64) {
		mu.Lock()
		defer mu.Unlock()
		started[call]++
	}

	workers := make([]worker, 3)
	reach := []mosaik.Option{mosaik.WithReach(mosaik.Host)}
	var lab *netlab.Network
	if netlab.Private() {
		var err error
		if lab, err = netlab.New(len(workers)); err != nil {
			t.Fatal(err)
		}
		defer lab.Close()
		reach = []mosaik.Option{mosaik.WithReach(mosaik.LAN), mosaik.WithoutRegistry()}
	}
	for i := range workers {
		workers[i].net, workers[i].host = lab, i
		if lab != nil {
			reach = append(reach, mosaik.WithPeers(workers[i].addr()))
		}
		workers[i].start(t, network, recordStart)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	longest := make([]time.Duration, 2)
	for i := range longest {
		net, err := mosaik.New(t.Context(), network, reach...)
		if err != nil {
			t.Fatal(err)
		}
		defer net.Close()
		c, err := functions.NewCaller[uint64, uint64](net, "job")
		if err != nil {
			t.Fatal(err)
		}
		known, stop := context.WithTimeout(t.Context(), time.Minute)
		defer stop()
		if err := c.When().Available(known, len(workers)); err != nil {
			t.Fatal("not all handlers are known:", err)
		}
		last := time.Now()
		for range 5 {
			work.Go(func() {
				for ctx.Err() == nil {
					mu.Lock()
					calls++
					call := calls
					mu.Unlock()
					allowed := time.Duration(1+rand.IntN(8000)) * time.Millisecond
					limited, cancel := context.WithTimeout(t.Context(), allowed)
					start := time.Now()
					got, err := c.Call(limited, call)
					took := time.Since(start)
					cancel()
					mu.Lock()
					overrun = max(overrun, took-allowed)
					if err == nil {
						if got != call {
							t.Errorf("call %d returned %d", call, got)
						}
						succeeded++
						outcomes[call] = 1
						longest[i] = max(longest[i], time.Since(last))
						last = time.Now()
					} else if errors.Is(err, functions.ErrNotBegun) {
						outcomes[call] = 0
					} else if !errors.Is(err, functions.ErrOutcomeUnknown) && !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("call %d: %v", call, err)
					}
					mu.Unlock()
				}
			})
		}
	}
	work.Go(func() {
		for ctx.Err() == nil {
			start := time.Now()
			time.Sleep(5 * time.Millisecond)
			mu.Lock()
			lag = max(lag, time.Since(start)-5*time.Millisecond)
			mu.Unlock()
		}
	})

	const minSucceeded = 100
	finished := func(elapsed time.Duration) bool {
		mu.Lock()
		defer mu.Unlock()
		return elapsed >= length && (succeeded >= minSucceeded || elapsed >= proctest.Timeout)
	}
	kills, stops, partitions := 0, 0, 0
	for start := time.Now(); !finished(time.Since(start)); time.Sleep(rand.N(time.Second)) {
		w := &workers[rand.IntN(2)]
		switch kind := rand.IntN(3); {
		case kind == 0:
			kills++
			w.Kill()
			w.start(t, network, recordStart)
		case kind == 1 && lab != nil:
			partitions++
			if err := lab.Unplug(w.host); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rand.N(8 * time.Second))
			if err := lab.Heal(); err != nil {
				t.Fatal(err)
			}
		default:
			stops++
			w.Signal(syscall.SIGSTOP)
			time.Sleep(rand.N(8 * time.Second))
			w.Signal(syscall.SIGCONT)
		}
	}
	cancel()
	work.Wait()
	for i := range workers {
		workers[i].CloseInput()
		workers[i].Finish()
	}
	mu.Lock()
	defer mu.Unlock()
	for call, want := range outcomes {
		if n := started[call]; n != want {
			t.Errorf("call %d started %d times, but its result implies %d", call, n, want)
		}
	}
	for call, n := range started {
		if n > 1 {
			t.Errorf("call %d started %d times", call, n)
		}
	}
	t.Logf("%d kills, %d stops and %d partitions; %d of %d calls succeeded; the longest times without a response were %v; timers were up to %v late", kills, stops, partitions, succeeded, calls, longest, lag)
	if overrun > maxOverrun+lag {
		t.Errorf("a call returned %v after its deadline", overrun)
	}
	if limit := maxStall + lag; max(longest[0], longest[1]) > limit || succeeded < minSucceeded {
		t.Errorf("calls stalled for too long, or too few succeeded")
	}
}
