package slowlinktest

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed")
	seeds     = flag.Uint64("seeds", tier.Pick[uint64](0, 2, 30), "the number of seeds")
	logs      = flag.Bool("logs", false, "print the debug logs of the nodes")
)

func TestMain(m *testing.M) {
	// These settings halve the CPU time. One thread also makes a seed more repeatable.
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	os.Exit(leak.Check(m.Run()))
}

// scenario is what a seed selects.
type scenario struct {
	seed   uint64
	mbit   float64 // in each direction between two nodes at different sites
	rtt    time.Duration
	loss   float64
	sites  [voters + 1]int // the site of each node
	leader int             // the voter that leads all groups
}

// drawScenario draws a link from the supported range. Each property has its worst value in a third of the scenarios,
// and all of them have it for seed 1. If spread is true, the voters are not all at one site.
func drawScenario(seed uint64, spread bool) scenario {
	random := rand.New(rand.NewPCG(seed, 0))
	severity := func() float64 {
		if seed == 1 {
			return 1
		}
		return min(1.5*random.Float64(), 1)
	}
	layouts := [][voters + 1]int{{0, 1, 2, 3}, {0, 0, 1, 2}}
	if !spread {
		layouts = append(layouts, [voters + 1]int{0, 0, 0, 1})
	}
	return scenario{
		seed:   seed,
		mbit:   math.Pow(100, 1-severity()),
		rtt:    time.Duration(20+780*severity()) * time.Millisecond,
		loss:   0.01 * severity(),
		sites:  layouts[seed%uint64(len(layouts))],
		leader: random.IntN(voters),
	}
}

func TestSlowLinks(t *testing.T) {
	if *seeds == 0 {
		tier.Need(t, tier.CI, "each seed takes about ten seconds of CPU time")
	}
	for _, kind := range kinds {
		for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
			t.Run(fmt.Sprintf("%s/%d", kind.name, seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := newLab(t, drawScenario(seed, kind.betweenVoters))
					l.checkTransfer(kind.prepare(l))
					l.checkFailover()
				})
			})
		}
	}
}

// checkTransfer runs a transfer beside the workloads of a follower and of the edge node.
func (l *lab) checkTransfer(tr transfer) {
	l.awaitLeader()
	terms := l.terms()
	for _, w := range l.workloads {
		w.acquireLock()
	}
	for _, w := range l.workloads {
		stop := w.start()
		defer stop()
	}

	const baseline = 5 * time.Second
	traffic := &l.traffic[tr.node]
	traffic.Store(0)
	time.Sleep(baseline)
	otherRate := float64(traffic.Swap(0)) / baseline.Seconds()

	// The context has no deadline, so that the default timeouts apply.
	ctx, cancel := context.WithCancel(l.t.Context())
	defer cancel()
	defer time.AfterFunc(transferTimeout, cancel).Stop()
	start := time.Now()
	err := tr.run(ctx)
	took := time.Since(start)
	if err != nil {
		l.t.Errorf("the transfer failed after %v: %v", took, err)
	}

	// Duplicates may still be in flight, and a missed renewal ends a lease only later.
	time.Sleep(10 * time.Second)
	copies := (float64(traffic.Load()) - otherRate*time.Since(start).Seconds()) / float64(tr.size)
	l.t.Logf("the transfer took %v, with %.2f bytes of traffic per byte", took.Round(time.Millisecond), copies)
	if copies > 1.25 {
		l.t.Errorf("the data was sent %.2f times", copies)
	}
	for group, term := range l.terms() {
		if term != terms[group] {
			l.t.Errorf("%s had a leader election: its term rose from %d to %d", group, terms[group], term)
		}
	}
}

// checkFailover kills the leader, and checks that all groups of the workloads soon accept writes again.
func (l *lab) checkFailover() {
	l.Kill(l.leader)
	var writers sync.WaitGroup
	for _, w := range l.workloads {
		for name, write := range w.writes() {
			writers.Go(func() {
				// The limit allows for a second election, and for a client's search for the new leader.
				w.checkCall(name+" after the kill", 6*time.Second+16*l.rtt, write)
			})
		}
	}
	writers.Wait()
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
