package mergetest

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

var (
	firstSeed = flag.Uint64("merge.first", 1, "first seed of TestRandomMerges")
	seedCount = flag.Uint64("merge.seeds", 0, "number of seeds of TestRandomMerges; the default depends on the tier")
)

// TestRandomMerges writes to two histories of a collection, and merges them while hosts restart. Each acknowledged write must be in
// the state, be superseded by a later write, or be counted and, on disk, be in a saved copy. [merge.results] has the exact rules.
// If a host is destroyed meanwhile, that must hold for the writes of each surviving disk.
func TestRandomMerges(t *testing.T) {
	for i := range cmp.Or(*seedCount, tier.Pick[uint64](4, 50, 1000)) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to repeat: go test -C e2e ./scenarios/mergetest -run TestRandomMerges -merge.first=%d -merge.seeds=1 -merge.logs -v", seed)
				}
			})
			rng := rand.New(rand.NewPCG(seed, 1))
			delay := pick(rng, time.Millisecond, 5*time.Millisecond, 20*time.Millisecond)
			runLab(t, pick(rng, kindMap, kindList, kindQueue), func(l *lab) {
				r := &randomRun{lab: l, rng: rng, delay: delay}
				r.diverge()
				r.meet()
				if r.destroyed != nil {
					r.checkSurvivors()
				} else {
					r.check()
				}
			}, testnet.Seed(seed), testnet.Links(testnet.Link{Delay: delay, Jitter: delay / 2}))
		})
	}
}

func pick[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// origin is the cause of the second history.
type origin string

const (
	recovery       origin = "recovery"       // the other hosts have failed
	wrongRecovery  origin = "wrong recovery" // the other hosts have kept their quorum
	separateStarts origin = "separate starts"
	installations  origin = "installations" // both sides have ExpectMembers
	loneNode       origin = "lone node"     // the first side is a service on disk with ExpectMembers
)

// side is one of the two histories.
type side struct {
	hosts    []*host
	history  string
	writes   []write
	state    state
	settings int  // number of changed settings
	padded   bool // its log was compacted past all of its writes
}

func (s *side) onDisk() bool { return s.hosts[0].dir != "" }

// randomRun is one seed of TestRandomMerges.
type randomRun struct {
	*lab
	rng   *rand.Rand
	delay time.Duration

	origin      origin
	smallLog    bool // any log may be compacted at any time
	items       int  // number of unique keys and values so far
	shared      side
	sides       [2]side
	interrupted bool
	closed      bool    // a node has closed gracefully, which releases the jobs that it holds
	ordered     bool    // an operator has ordered the merge
	emptied     []*host // hosts in memory that have restarted
	destroyed   *host
}

// diverge creates two histories with random writes.
func (r *randomRun) diverge() {
	r.origin = pick(r.rng, recovery, recovery, recovery, wrongRecovery, separateStarts, separateStarts, installations, loneNode, loneNode)
	m := pick(r.rng, inMemory, onDisk, onDisk)
	r.smallLog = r.rng.IntN(5) < 2
	if r.smallLog {
		r.use(smallLog)
	}
	r.Logf("%s, %s, %s, small log: %v", r.origin, r.kind, m, r.smallLog)
	a, b := &r.sides[0], &r.sides[1]
	if r.origin == loneNode {
		service, lone := r.serviceAndLoneNode(pick(r.rng, inMemory, onDisk))
		a.hosts, b.hosts = service, []*host{lone}
		r.work(a)
		r.work(b)
		return
	}
	if !r.afterRecovery() {
		sizes, other := []int{1, 1, 2, 3}, m
		if r.origin == separateStarts {
			other = pick(r.rng, m, m, inMemory)
		} else {
			sizes, other = []int{3}, pick(r.rng, m, inMemory)
			r.use(groups.ExpectMembers(3))
		}
		a.hosts = r.bootstrap(pick(r.rng, sizes...), m)
		b.hosts = r.bootstrap(pick(r.rng, sizes...), other)
		r.work(a)
		r.work(b)
		return
	}
	hosts := r.bootstrap(3, m)
	r.rng.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
	r.shared.hosts, a.hosts, b.hosts = hosts, hosts[:1], hosts[1:]
	r.work(&r.shared)
	a.state, b.state = r.shared.state, r.shared.state
	r.cutOff(hosts)
	r.work(b)
	if r.origin == recovery {
		r.fail(b.hosts...)
	}
	r.recoverOn(hosts[0])
	r.work(a)
}

func (r *randomRun) afterRecovery() bool { return r.origin == recovery || r.origin == wrongRecovery }

// isProtected reports whether a side wins against an unrelated one that is not, and screens its writes.
func (r *randomRun) isProtected(s *side) bool {
	return s.onDisk() && (r.origin == installations || (r.origin == loneNode && s == &r.sides[0]))
}

// mergeOf describes the merge in which a side absorbs the other.
func (r *randomRun) mergeOf(winner, loser *side) merge {
	return merge{
		kind: r.kind, shared: r.shared.state, winner: winner.writes, loser: loser.writes,
		afterRecovery: r.afterRecovery() || (r.isProtected(winner) && !r.isProtected(loser)),
		settings:      loser.settings, winnerSettings: winner.settings, uncertain: r.smallLog, interrupted: r.interrupted,
		mayDiscard: r.smallLog && (r.ordered || !loser.onDisk()),
	}
}

// work performs random writes on a side, and may compact its log.
func (r *randomRun) work(s *side) {
	if q, ok := s.hosts[0].replica.(queueReplica); ok && (s == &r.shared || !r.afterRecovery()) {
		must(q.SetPolicy(r.Context(), collections.JobPolicy{MaxAttempts: 1}))
		s.settings++
	}
	for range r.rng.IntN(9) {
		h := pick(r.rng, s.hosts...)
		r.awaitState(s.state, h)
		w := r.write(h, r.drawWrite(s))[0]
		if w.action.byPosition() && !slices.Contains(s.state, item{key: w.key}) {
			r.Fatalf("%v has received an item that is not ready in %v", w, s.state)
		}
		s.writes, s.state = append(s.writes, w), s.state.after(r.kind, w)
	}
	s.padded = r.smallLog && r.rng.IntN(2) == 0
	if s.padded {
		r.compact(s.hosts...)
	}
	r.awaitState(s.state, s.hosts...)
	s.history = s.hosts[0].history()
	r.Logf("history %s on %d hosts, padded: %v, writes: %v", s.history, len(s.hosts), s.padded, s.writes)
}

// drawWrite returns a write that succeeds in the state of a side.
func (r *randomRun) drawWrite(s *side) write {
	r.items++
	unique := fmt.Sprintf("i%02d", r.items)
	ready := slices.DeleteFunc(slices.Clone(s.state), func(it item) bool { return it.value == delivered })
	switch {
	case r.rng.IntN(14) == 0:
		return write{action: clearAll}
	case r.kind == kindMap && r.rng.IntN(3) == 0:
		return write{action: remove, key: fmt.Sprint("k", r.rng.IntN(5))}
	case r.kind == kindMap:
		return write{put, fmt.Sprint("k", r.rng.IntN(5)), unique}
	case len(ready) == 0 || r.rng.IntN(2) == 0 || (s == &r.shared && r.rng.IntN(2) == 0):
		return write{action: put, key: unique}
	case r.kind == kindList:
		return write{action: pick(r.rng, pop, pop, removeAt)}
	default:
		return write{action: pick(r.rng, pop, remove, claim, complete), key: pick(r.rng, ready...).key}
	}
}

// meet connects the histories, resolves a conflict, and injects faults until the histories have merged.
func (r *randomRun) meet() {
	r.revive(r.hosts...)
	faults, destroys := pick(r.rng, 0, 1, 1, 2), r.rng.IntN(2) == 0
	var ordering atomic.Bool
	for start := time.Now(); !united(r.hosts); time.Sleep(max(r.delay, time.Since(start)/100)) {
		if time.Since(start) > waitTimeout {
			r.Fatal("the histories have not merged")
		}
		if !r.ordered && all(r.hosts, inConflict) {
			r.ordered = r.checkConflict()
			start = time.Now()
		}
		h := r.hosts[0]
		if other := h.status().Conflicts; r.ordered && len(other) > 0 && ordering.CompareAndSwap(false, true) {
			member := h.replica
			r.background.Go(func() {
				// A fault may interrupt the call, which is then repeated.
				if err := member.Merge(r.Context(), other[0], groups.DropWrites()); err != nil && strings.Contains(err.Error(), "neither is recommended") {
					_ = member.Merge(r.Context(), other[0], groups.KeepHistory(min(member.status().History, other[0])))
				}
				ordering.Store(false)
			})
		}
		if faults > 0 && r.merging() {
			time.Sleep(time.Duration(r.rng.Int64N(int64(12 * r.delay))))
			if faults == 1 && destroys && r.destroy() {
				r.interrupted = true
				return
			}
			r.interrupt()
			faults, start = faults-1, time.Now()
		}
	}
}

// merging reports whether a history is frozen for the merge, or a host has left its history.
func (r *randomRun) merging() bool {
	return slices.ContainsFunc(r.sides[:], func(s side) bool {
		return slices.ContainsFunc(s.hosts, func(h *host) bool {
			status := h.status()
			return strings.Contains(status.Reason+status.Note, "merging into") || (status.History != "" && status.History != s.history)
		})
	})
}

// interrupt restarts hosts of one side. If the side would permanently lose its data or its quorum, it breaks connections instead.
func (r *randomRun) interrupt() {
	r.interrupted = true
	s := &r.sides[r.rng.IntN(2)]
	victims := []*host{pick(r.rng, s.hosts...)}
	downtime, how := pick(r.rng, 0, 300*time.Millisecond, 4*time.Second), pick(r.rng, "kill", "kill", "power off", "close")
	switch {
	case s.onDisk() && r.rng.IntN(3) == 0:
		victims = s.hosts
	case s.onDisk():
	case len(s.hosts) == 3 && len(r.emptied) == 0:
		r.emptied = victims
	default:
		for _, h := range r.hosts {
			if h != victims[0] {
				r.net.Reset(h.index, victims[0].index)
			}
		}
		return
	}
	r.Logf("%s %d hosts of history %s for %v", how, len(victims), s.history, downtime)
	r.closed = r.closed || how == "close"
	r.stop(map[string]func(int){"kill": r.net.Kill, "power off": r.net.PowerOff, "close": r.net.Close}[how], victims...)
	time.Sleep(downtime)
	r.revive(victims...)
}

// checkConflict checks that a conflict has a cause, and that both sides keep their data. It reports whether the conflict lasts.
func (r *randomRun) checkConflict() bool {
	a, b := &r.sides[0], &r.sides[1]
	separate := r.origin == installations && a.onDisk() && b.onDisk()
	if mayDiscard := r.smallLog && (a.onDisk() || b.onDisk()); !separate && !mayDiscard {
		r.Fatal("the histories are in conflict, although a merge would discard no log on disk")
	}
	r.Log("conflict")
	if r.interrupted { // the merge may have replayed some writes, and may still complete
		time.Sleep(10 * time.Second)
		return all(r.hosts, inConflict)
	}
	r.awaitConflict()
	r.awaitState(a.state, a.hosts...)
	r.awaitState(b.state, b.hosts...)
	return true
}

// withoutEmptied returns the hosts that have not restarted empty. An empty host may have joined either history during the merge.
func (r *randomRun) withoutEmptied(hosts []*host) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return slices.Contains(r.emptied, h) })
}

// check compares the merged state, the notes and the copies with the correct results.
func (r *randomRun) check() {
	winner, loser := &r.sides[0], &r.sides[1]
	if r.hosts[0].history() != winner.history {
		winner, loser = loser, winner
	}
	if r.hosts[0].history() != winner.history {
		r.Fatal("the hosts are in a third history")
	}
	if r.isProtected(loser) && !r.isProtected(winner) && len(loser.state) > 0 {
		r.Error("a service on disk has lost against a history without its protection")
	}
	if loser.onDisk() && loser.padded && !r.ordered {
		r.Error("a compacted history on disk was discarded without an operator")
	}
	r.await("a write after the merge", func() bool { return r.hosts[0].pad(r.Context()) == nil })
	r.awaitReplicated(r.hosts...)
	got := r.hosts[0].state()
	r.awaitState(got, r.hosts...)

	m := r.mergeOf(winner, loser)
	correct := m.results()
	results := slices.DeleteFunc(slices.Clone(correct), func(x result) bool {
		return !slices.Equal(x.state, got) && !(r.closed && got.equalsReleased(x.state))
	})
	if len(results) == 0 {
		r.Fatalf("history %s has won with the state %v; the correct results are %v", winner.history, got, correct)
	}
	copies := []state{loser.state}
	if r.interrupted {
		copies = append(copies, m.reversedStates()...)
	}
	r.wantNothingDropped(r.withoutEmptied(winner.hosts)...)
	for _, h := range r.withoutEmptied(loser.hosts) {
		note := r.reportOf(h)
		r.Logf("host %d has lost, and reports %q %d", h.index, note.precision, note.writes)
		results = slices.DeleteFunc(results, func(x result) bool { return !note.admits(x.dropped) })
		switch {
		case len(results) == 0:
			r.Fatalf("host %d reports %+v for the state %v; the correct results are %v", h.index, note, got, correct)
		case note.precision == unknown && !r.interrupted:
			r.Errorf("host %d does not know the number of dropped writes, although no fault has hit the merge", h.index)
		case note == report{}:
			r.wantNothingDropped(h)
		case loser.onDisk():
			r.wantCopyAmong(copies, h)
		}
	}
}
