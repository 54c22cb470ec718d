package overloadtest

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	firstSeed = flag.Uint64("overload.first", 1, "first seed of TestRandomLoads")
	onlyKind  = flag.String("overload.service", "", "name of the only service that TestRandomLoads runs")
	seedCount = flag.Int("overload.seeds", 0, "number of seeds of TestRandomLoads; the default depends on the tier")
)

// phase is a part of a random load. Rates are relative to the capacity at the normal cost, and times to the timeout.
type phase struct {
	kind   string
	length float64
	rate   float64
	cost   float64 // relative to the normal cost
	amount float64 // the length of a pause, or the work in a burst
	bulk   float64 // the work that a load without deadlines has in flight
	mixed  bool    // some calls have a longer timeout, and some too short a timeout
}

func (p phase) String() string {
	return fmt.Sprintf("%s(length %.1f, rate %.2f, cost %.2f, amount %.2f, bulk %.2f, mixed %v)", p.kind, p.length, p.rate, p.cost, p.amount, p.bulk, p.mixed)
}

// recoveryTimeouts is the time after an overload within which the control must have forgotten it.
const recoveryTimeouts = 5

// fastCost is the relative cost in a phase of fast commands.
const fastCost = 0.001

// load is a random load. Its seed also determines the time and the timeout of each call.
type load struct {
	seed      uint64
	callers   int
	rtt       time.Duration
	latencies float64 // the timeout, as a multiple of the latency
	capacity  float64 // calls per timeout
	phases    []phase
}

func drawLoad(seed uint64) load {
	rng := rand.New(rand.NewPCG(seed, 1))
	between := func(low, high float64) float64 { return low * math.Pow(high/low, rng.Float64()) }
	x := load{seed: seed, callers: 1 + rng.IntN(8), rtt: time.Duration(between(2, 800) * float64(ms)), capacity: between(10, 40)}
	x.latencies = between(3, max(4, min(30, float64(400*ms)/float64(x.rtt)))) // minutes of idle virtual time would dominate the test
	for range 2 {
		p := phase{length: between(6, 10), rate: between(0.2, 0.8), cost: 1, mixed: rng.IntN(3) == 0}
		calm := phase{kind: "calm", length: recoveryTimeouts + 3, rate: between(0.2, 0.8), cost: 1}
		switch rng.IntN(3) {
		case 0:
			p.bulk, p.rate = between(0.2, 0.7), p.rate/2
			calm.bulk, calm.rate = p.bulk, calm.rate/3
		case 1:
			calm.cost = fastCost
		}
		p.kind = []string{"overload", "slow", "pause", "burst", "leader"}[rng.IntN(5)]
		switch p.kind {
		case "overload":
			p.rate = between(0.9, 10)
		case "slow":
			p.cost = between(2, 20)
		case "pause", "burst":
			p.amount = between(0.3, 3)
		}
		x.phases = append(x.phases, p, calm)
	}
	return x
}

// callResult describes a call whose timeout is at least three latencies.
type callResult struct {
	settled  bool // the call is made recoveryTimeouts after the start of a calm phase, and ends in it
	served   bool
	rejected bool // the call has failed without being applied
}

// scale holds the times that turn a load into calls. Both runs of a pair use the same.
type scale struct{ latency, timeout, cost, spacing time.Duration }

// measure returns the scale for an idle service.
func (x *load) measure(l *lab, s service, isLock bool) (sc scale) {
	for _, call := range s.calls {
		start := time.Now()
		must(0, call(l.ctx))
		sc.latency = max(sc.latency, time.Since(start))
		time.Sleep(2 * sc.latency) // a lock is released
	}
	// The cost is a part of the latency, and a lock also needs a latency each for the grant and the release.
	sc.timeout = time.Duration(float64(sc.latency) * x.latencies / (1 - min(x.latencies/x.capacity, 0.5)))
	sc.timeout = max(sc.timeout, time.Duration(3*(float64(sc.latency)+float64(sc.timeout)/x.capacity)))
	sc.cost = time.Duration(float64(sc.timeout) / x.capacity)
	sc.spacing = sc.cost
	if isLock {
		sc.spacing += 2 * sc.latency
	} else if s.parallel {
		sc.cost /= 4 // a write waits for several syncs
	}
	return sc
}

// run offers the load, and returns the results of each phase. Unless control is set, the calls end at their timeouts without having
// deadlines, so they meet only plain queues.
func (x *load) run(l *lab, s service, sc scale, control bool) [][]*callResult {
	rng := rand.New(rand.NewPCG(x.seed, 2))
	times := func(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }
	results := make([][]*callResult, len(x.phases))
	var calls sync.WaitGroup
	defer calls.Wait()
	for i, p := range x.phases {
		start, end := time.Now(), time.Now().Add(times(sc.timeout, p.length))
		call := func() {
			r := &callResult{settled: p.kind == "calm" && time.Since(start) >= recoveryTimeouts*sc.timeout && time.Until(end) >= sc.timeout}
			do, timeout := s.calls[rng.IntN(len(s.calls))], sc.timeout
			if p.mixed {
				timeout = []time.Duration{sc.latency / 2, timeout, timeout, timeout, 2 * timeout}[rng.IntN(5)]
			}
			// If the capacity rises during its timeout, a call belongs to neither phase.
			seesRise := i+1 < len(x.phases) && x.phases[i+1].cost < p.cost && time.Until(end) < timeout
			if timeout >= sc.timeout && !seesRise {
				results[i] = append(results[i], r)
			}
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(l.ctx, timeout)
				defer cancel()
				if !control {
					ctx = withoutDeadline{ctx}
				}
				err := do(ctx)
				r.served, r.rejected = err == nil, errors.Is(err, groups.ErrNotApplied)
			})
		}
		s.setCost(times(sc.cost, p.cost))
		work := func(timeouts float64) int { return int(times(sc.timeout, timeouts) / sc.spacing) }
		switch p.kind {
		case "pause": // each command, sync or holder takes until the end of the pause
			const steps = 20
			for step := range steps + 1 {
				pause := times(sc.timeout, p.amount)
				passed := pause * time.Duration(step) / steps
				time.AfterFunc(passed, func() { s.setCost(sc.cost + pause - passed) })
			}
			call()
		case "burst":
			for range work(p.amount) {
				call()
			}
		case "leader":
			calls.Go(s.transfer)
		}
		for range work(p.bulk) {
			calls.Go(func() {
				for time.Now().Before(end) {
					s.calls[0](l.ctx)
				}
			})
		}
		spacing := sc.spacing
		if p.cost == fastCost { // the calls use a part of the gain
			spacing -= sc.cost * 3 / 4
		}
		for time.Now().Before(end) {
			time.Sleep(times(spacing, (0.5+rng.Float64())/p.rate))
			call()
		}
	}
	return results
}

// withoutDeadline hides the deadline of a context, which still ends at that time.
type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

// score counts the calls of a phase in some pairs of runs.
type score struct {
	pairs, calls   int
	plain, control int // served calls
	stale          int // settled calls that only the plain queue has served
	rejected       int // stale calls that were not applied
	lost           int // settled calls that the plain queue has not served
	// hasBulk is set if a bulk load can keep even the plain queue at the limit of the timeout. Chance then decides which calls are too
	// late, so the control may lose as many of the calls that it has started.
	hasBulk bool
	// followsOverload is set if the control may use its recoveryTimeouts in this phase.
	followsOverload bool
}

func (s *score) add(plain, control []*callResult) {
	s.pairs++
	s.calls += len(plain)
	for i := range plain {
		if plain[i].served {
			s.plain++
		} else if plain[i].settled {
			s.lost++
		}
		if control[i].served {
			s.control++
		} else if plain[i].served && plain[i].settled {
			s.stale++
			if control[i].rejected {
				s.rejected++
			}
		}
	}
}

func (s score) overloaded() bool { return s.plain*100 < s.calls*99 }

// harm describes the harm that the control has done. The runs differ in the order of their goroutines, which may cost each of them
// one call at the limit of its timeout.
func (s score) harm() string {
	noise := s.pairs
	switch {
	case !s.overloaded() && !s.followsOverload && (s.control+noise)*100 < s.calls*99:
		return "want 99%"
	case (s.control+noise)*10 < s.plain*9:
		return "want 90% of the plain queue"
	case s.rejected > noise, s.stale > noise && !s.hasBulk, s.stale > noise+s.lost:
		return "want no rejection long after the overload"
	}
	return ""
}

// sketch shows the results of a phase in the order of the calls, with a dot for each that was served.
func sketch(calls []*callResult) string {
	marks := make([]byte, len(calls))
	for i, r := range calls {
		marks[i] = 'x'
		if r.served {
			marks[i] = '.'
		}
	}
	return string(marks)
}

// maxPairs limits the pairs of runs of a load. Results vary with the order of concurrent calls and the phases of the disks, so a load
// is repeated while the sum of its results shows harm.
const maxPairs = 10

// hardSeeds draw rare loads: a bulk load that alone exceeds the timeout (292 and 672), or that meets a long pause (463).
var hardSeeds = []uint64{292, 463, 672}

// TestRandomLoads runs each load with and without the overload control, which must do no harm.
func TestRandomLoads(t *testing.T) {
	if *seedCount == 0 {
		tier.Need(t, tier.CI, "simulates hundreds of calls per seed")
	}
	var seeds []uint64
	for i := range uint64(cmp.Or(*seedCount, tier.Pick(0, 24, 200))) {
		seeds = append(seeds, *firstSeed+i)
	}
	if *seedCount == 0 {
		seeds = append(seeds, hardSeeds...)
	}
	for _, seed := range seeds {
		x, kind := drawLoad(seed), services[seed%uint64(len(services))]
		if *onlyKind != "" && *onlyKind != kind.name {
			continue
		}
		var sc scale
		run := func(control bool) (results [][]*callResult) {
			simulate(t, fmt.Sprintf("%d,%s,control=%v", seed, kind.name, control), func(t *testing.T, l *lab) {
				s := kind.open(l, x.callers)
				s.settle(l, x.rtt)
				sc = cmp.Or(sc, x.measure(l, s, kind.name == "lock"))
				results = x.run(l, s, sc, control)
				for i, calls := range results {
					t.Logf("%v: %s", x.phases[i], sketch(calls))
				}
			})
			return results
		}
		scores := make([]score, len(x.phases))
		for range maxPairs {
			sc = scale{} // the measured latency also varies
			control, plain := run(true), run(false)
			for i := range scores {
				scores[i].add(plain[i], control[i])
				scores[i].hasBulk = x.phases[i].bulk > 0
				scores[i].followsOverload = i > 0 && scores[i-1].overloaded()
			}
			if !slices.ContainsFunc(scores, func(s score) bool { return s.harm() != "" }) {
				break
			}
		}
		for i, s := range scores {
			if harm := s.harm(); harm != "" {
				t.Errorf("seed %d: %s, %d callers, round trip %v, %+v\nphase %d, %v: %+v; %s", seed, kind.name, x.callers, x.rtt.Round(ms), sc, i, x.phases[i], s, harm)
			}
		}
	}
}
