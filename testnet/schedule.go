package testnet

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// FaultKind is the type of a [Fault].
type FaultKind uint8

const (
	// Split separates Nodes from all other nodes. They stay connected to each other.
	Split FaultKind = iota + 1
	// OneWay stalls the traffic from Nodes[0] to Nodes[1].
	OneWay
	// Broken stalls the traffic between Nodes[0] and Nodes[1] in both directions. Other nodes still reach both.
	Broken
	// Slow gives all links 100 ms of delay and up to 100 ms of jitter.
	Slow
	// Lossy gives all links a packet loss of 10%.
	Lossy
	// Freeze pauses Nodes[0].
	Freeze
	// Crash kills Nodes[0] and restarts it at the end of the fault; see [Net.OnRestart].
	Crash
	// Resets breaks the connections between Nodes[0] and Nodes[1] once.
	Resets
)

// String returns the kind's name.
func (k FaultKind) String() string {
	names := [...]string{"", "split", "one way", "broken", "slow", "lossy", "freeze", "crash", "resets"}
	if int(k) < len(names) && k > 0 {
		return names[k]
	}
	return fmt.Sprintf("fault kind %d", uint8(k))
}

// category groups the kinds. Faults of the same category must not overlap.
func (k FaultKind) category() int {
	switch k {
	case Split, OneWay, Broken:
		return 0
	case Slow, Lossy:
		return 1
	case Freeze, Crash:
		return 2
	default:
		return 3
	}
}

// arity returns the number of nodes that the kind needs. For Split, it is the minimum.
func (k FaultKind) arity() int {
	switch k {
	case OneWay, Broken, Resets:
		return 2
	case Freeze, Crash, Split:
		return 1
	default:
		return 0
	}
}

// Fault is an entry of a [Schedule].
type Fault struct {
	At    time.Duration // start, relative to the start of the schedule
	For   time.Duration // duration
	Kind  FaultKind
	Nodes []int // indices of the affected nodes; their meaning depends on Kind
}

// String describes the fault.
func (f Fault) String() string {
	return fmt.Sprintf("at %v for %v: %v %v", f.At, f.For, f.Kind, f.Nodes)
}

// Schedule is a list of faults for [Sim.Play]. Faults of the same category must not overlap. The categories are
// partitions (Split, OneWay, Broken), link quality (Slow, Lossy) and node failures (Freeze, Crash).
type Schedule []Fault

// String returns one line for each fault.
func (s Schedule) String() string {
	var b strings.Builder
	for _, f := range s {
		fmt.Fprintln(&b, f)
	}
	return b.String()
}

// A random schedule draws the durations of faults and of the gaps between them uniformly from these ranges. Some faults
// are shorter than the heartbeat timeout of 6 s, and some are longer.
const (
	minFault, maxFault = 500 * time.Millisecond, 15 * time.Second
	minGap, maxGap     = time.Second, 10 * time.Second
)

// RandomSchedule returns random faults of the given kinds, all of which finish within length. By default it uses all
// kinds except Crash. The result depends only on the network's seed, the number of nodes and the arguments.
func (s *Sim) RandomSchedule(length time.Duration, kinds ...FaultKind) Schedule {
	if len(kinds) == 0 {
		kinds = []FaultKind{Split, OneWay, Broken, Slow, Lossy, Freeze, Resets}
	}
	return randomSchedule(rand.New(rand.NewPCG(s.settings.seed, 0x6661756c74)), s.Len(), length, kinds)
}

func randomSchedule(rng *rand.Rand, nodes int, length time.Duration, kinds []FaultKind) Schedule {
	between := func(lo, hi time.Duration) time.Duration {
		return (lo + time.Duration(rng.Int64N(int64(hi-lo)))).Truncate(time.Millisecond)
	}
	var out Schedule
	for category := range 4 {
		candidates := slices.DeleteFunc(slices.Clone(kinds), func(k FaultKind) bool {
			return k.category() != category || k.arity() > nodes || k == Split && nodes < 2
		})
		if len(candidates) == 0 {
			continue
		}
		for at := between(0, maxGap); ; at += between(minGap, maxGap) {
			f := Fault{At: at, For: between(minFault, maxFault), Kind: candidates[rng.IntN(len(candidates))]}
			if f.Kind == Resets {
				f.For = 0
			}
			size := f.Kind.arity()
			if f.Kind == Split {
				size = 1 + rng.IntN(nodes-1)
			}
			f.Nodes = rng.Perm(nodes)[:size]
			at += f.For
			if at > length {
				break
			}
			out = append(out, f)
		}
	}
	slices.SortStableFunc(out, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	return out
}

// Play injects the faults of a schedule and returns when the last fault has finished. If ctx is done first, Play
// reverts the active faults and returns. Every step is recorded for the failure message. Play may run in a separate
// goroutine while the test generates load, but the test must wait for it to return.
func (s *Sim) Play(ctx context.Context, schedule Schedule) {
	start := time.Now()
	var running []Fault
	defer func() {
		for _, f := range running {
			s.revert(f)
		}
	}()
	// Each iteration injects or reverts the fault that is due next.
	waiting := slices.Clone(schedule)
	slices.SortStableFunc(waiting, func(a, b Fault) int { return cmp.Compare(a.At, b.At) })
	for len(waiting)+len(running) > 0 {
		revertNext := len(running) > 0 && (len(waiting) == 0 || running[0].At+running[0].For <= waiting[0].At)
		var next time.Duration
		if revertNext {
			next = running[0].At + running[0].For
		} else {
			next = waiting[0].At
		}
		if !backoff.Sleep(ctx, time.Until(start.Add(next))) {
			return
		}
		if revertNext {
			s.revert(running[0])
			running = running[1:]
			continue
		}
		s.inject(waiting[0])
		running = append(running, waiting[0])
		waiting = waiting[1:]
		slices.SortStableFunc(running, func(a, b Fault) int { return cmp.Compare(a.At+a.For, b.At+b.For) })
	}
}

func (s *Sim) inject(f Fault) {
	switch f.Kind {
	case Split:
		s.Partition(f.Nodes)
	case OneWay:
		s.CutOneWay(f.Nodes[0], f.Nodes[1])
	case Broken:
		s.Cut(f.Nodes[0], f.Nodes[1])
	case Slow:
		s.SetLinks(Link{Delay: 100 * time.Millisecond, Jitter: 100 * time.Millisecond})
	case Lossy:
		l := s.baseLink()
		l.Loss = 0.1
		s.SetLinks(l)
	case Freeze:
		s.Pause(f.Nodes[0])
	case Crash:
		s.Kill(f.Nodes[0])
	case Resets:
		s.Reset(f.Nodes[0], f.Nodes[1])
	}
}

func (s *Sim) revert(f Fault) {
	switch f.Kind {
	case Split:
		s.Partition()
	case OneWay, Broken:
		s.Mend(f.Nodes[0], f.Nodes[1])
	case Slow, Lossy:
		s.SetLinks(s.baseLink())
	case Freeze:
		s.Resume(f.Nodes[0])
	case Crash:
		s.Restart(f.Nodes[0])
	}
}
