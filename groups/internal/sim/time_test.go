package sim

import (
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Time returns the group's time as the node knows it.
func (n *Node) Time() clock.Time { return n.out.Clock.Now(n.clocks().Monotonic) }

// timekeeper checks the times in the log of one history against the time of the world.
type timekeeper struct {
	t      *testing.T
	w      *World
	calls  int
	latest map[core.Index]clock.Time // of each command, on the first node that applied it
	least  clock.Time                // time that the log had at some moment, counted back to the begin of the world by the fastest rate; zero at first
	begun  map[string]time.Duration  // when each command was made
	shown  map[*Node]clock.Time
	read   int // how many members were compared with their leader
}

func keepTime(t *testing.T, w *World) *timekeeper {
	k := &timekeeper{
		t: t, w: w, latest: make(map[core.Index]clock.Time), begun: make(map[string]time.Duration), shown: make(map[*Node]clock.Time),
	}
	w.Applied = k.applied
	return k
}

// elapsed is the most by which the group's time may have advanced since the begin of the world.
func elapsed(real time.Duration) clock.Time { return clock.Time(real + real/clock.SlewDivisor) }

func (k *timekeeper) applied(n *Node, e Entry) {
	if have, ok := k.latest[e.Index]; ok {
		if have != e.Time {
			k.t.Errorf("command %d has the time %v on %v, and %v elsewhere", e.Index, e.Time.UTC(), n, have.UTC())
		}
		return
	}
	k.latest[e.Index] = e.Time
	if before := k.latest[e.Index-1]; e.Time < before || e.Time == 0 {
		k.t.Errorf("command %d is at %v, after one at %v", e.Index, e.Time.UTC(), before.UTC())
	}
	// It was proposed before now, and each one before it no earlier than it was made.
	slack := clock.Time(clock.MaxCorrection) + clock.Resolution
	if ahead := e.Time - elapsed(k.w.now) - k.least; k.least != 0 && ahead > slack {
		k.t.Errorf("at %v time is %v further than it can be, by the command %d on %v", k.w.now, time.Duration(ahead), e.Index, n)
	}
	if from := e.Time - elapsed(k.begun[e.Cmd]); k.least == 0 || from < k.least {
		k.least = from
	}
}

// work has a command made now and then, by any node that runs.
func (k *timekeeper) work() {
	if n := k.w.nodes[k.w.Rng.IntN(len(k.w.nodes))]; n.Alive {
		k.calls++
		o := &Op{ID: k.calls, Name: "x", Call: fmt.Sprintf("%d:a x 1", k.calls)}
		k.begun[o.Call] = k.w.now
		k.w.Submit(n, o, nil)
	}
	k.w.After(time.Duration(k.w.Rng.Int64N(int64(4*time.Second))), k.work)
}

// look compares what members show with what the leader does, and with what they have shown before.
func (k *timekeeper) look() {
	var leader *Node
	for _, n := range k.w.nodes {
		if n.Alive && n.Status != nil && n.Status.Role == core.RoleLeader && n.Status.Online {
			leader = n
		}
	}
	for _, n := range k.w.nodes {
		if !n.Alive || n.paused {
			continue
		}
		now := n.Time()
		if now < k.shown[n] {
			k.t.Errorf("%v shows %v after %v", n, now.UTC(), k.shown[n].UTC())
		}
		k.shown[n] = now
		if leader != nil && n.Status != nil && n.Status.Online && n.Status.Leader == leader.Peer {
			k.read++
			if d := time.Duration(now - leader.Time()); d > 100*time.Millisecond || d < -100*time.Millisecond {
				k.t.Errorf("at %v %v is %v ahead of its leader %v", k.w.now, n, d, leader)
			}
		}
	}
	k.w.After(100*time.Millisecond, k.look)
}

// As long as one member stays up, the group's time passes like real time: whichever members are restarted, whichever
// leads, and whatever the wall clocks show. All members have the same times in their logs, and show the same time.
func TestTimePassesWhileAnyMemberIsUp(t *testing.T) {
	for seed := *first; seed < *first+max(uint64(*seeds/3), sample(10)); seed++ {
		cryptotest.SetGlobalRandom(t, seed)
		w := New(seed, Network{Delay: time.Millisecond, Jitter: 5 * time.Millisecond})
		k := keepTime(t, w)
		nodes := 3 + 2*w.Rng.IntN(2)
		set := func(i int) { w.Skews[i] = time.Duration(w.Rng.Int64N(int64(time.Hour))) - 30*time.Minute }
		for i := range nodes {
			w.Disks[i] = w.newDisk()
			set(i)
			w.Start(i, core.Normal, nodes)
		}
		if !w.Until(time.Minute, w.Whole) {
			t.Fatalf("seed %d: the group did not form", seed)
		}
		w.Run(10 * time.Second) // all vote
		w.After(0, k.work)
		w.After(0, k.look)
		for range 8 {
			w.Run(time.Duration(w.Rng.Int64N(int64(20 * time.Second))))
			set(w.Rng.IntN(nodes))
			down := w.Rng.Perm(nodes)[:1+w.Rng.IntN(nodes-1)]
			for _, i := range down {
				w.Crash(w.nodes[i], w.Rng.IntN(3) == 0)
			}
			w.Run(time.Duration(w.Rng.Int64N(int64(5 * time.Second))))
			for _, i := range down {
				w.Start(i, core.Normal, nodes)
			}
			if !w.Until(time.Minute, w.Whole) {
				t.Fatalf("seed %d: the group did not recover", seed)
			}
		}
		if len(k.latest) < 10 || k.read < 1000 {
			t.Errorf("seed %d: only %d commands and %d readings", seed, len(k.latest), k.read)
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// When all members have started again their wall clocks count, but time does not go back.
func TestTimeAfterAllRestart(t *testing.T) {
	t.Parallel()
	for name, skew := range map[string]time.Duration{"ahead": time.Hour, "behind": -time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := emptyStage(t, 1)
			for i := range 3 {
				s.Disks[i] = s.newDisk()
				s.Start(i, core.Normal, 3)
			}
			s.within(time.Minute, "a group of all", s.Whole)
			s.add(s.nodes[0], time.Second)
			before := s.nodes[0].Log[0].Time
			for i, n := range s.nodes {
				s.Crash(n, false)
				s.Skews[i] = skew
			}
			s.Run(time.Second)
			for i := range s.nodes {
				s.Start(i, core.Normal, 3)
			}
			s.within(time.Minute, "a group of all", s.Whole)
			s.add(s.nodes[0], 10*time.Second)
			log := s.nodes[0].Log
			passed := time.Duration(log[len(log)-1].Time - before)
			if skew > 0 && passed < skew || skew < 0 && (passed < 0 || passed > s.Now()) {
				t.Errorf("%v passed", passed)
			}
		})
	}
}
