package sim

import (
	"errors"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// runFollowerReads runs the faults of TestSimulation with more reads. It also deposes leaders that do not notice it, because their
// clocks crawl and they receive nothing but read requests. They get a late copy of the requests to all other members too.
func runFollowerReads(t *testing.T, seed uint64, bugs core.InjectedBugs) (deposedRequests int, err error) {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{})
	// So many concurrent reads are too hard for porcupine, so checkWitness decides.
	s := &Scenario{Seed: seed, Bugs: Bugs{Core: bugs}, Length: 40 * time.Second, CheckTimeout: time.Millisecond, World: w}
	var deposed *Node
	w.Filter = func(from, to *Node, m wire.Message) bool {
		switch m.(type) {
		case *wire.Read:
			if old := deposed; old != nil && to != old && from != old {
				deposedRequests++
				w.After(time.Duration(w.Rng.IntN(20))*time.Millisecond, func() { old.do(func() { old.eng.Receive(old.clock(), from.Peer, m) }) })
			}
			w.Net.Backlog = max(w.Net.Backlog, 30*time.Millisecond) // a response can overtake entries
			return true
		case *wire.ReadIndex:
			return true
		}
		return from != deposed && to != deposed
	}
	var depose, read func()
	depose = func() {
		switch old := deposed; {
		case old != nil:
			old.SetRate(1)
			deposed = nil
		case s.clients > 0 && !s.stopped:
			if n := s.victim(); n.Alive && n.Status != nil && n.Status.Role == core.RoleLeader {
				n.SetRate(0.05)
				deposed = n
			}
		}
		w.After(time.Duration(1000+w.Rng.IntN(4000))*time.Millisecond, depose)
	}
	read = func() {
		if n := w.nodes[w.Rng.IntN(len(w.nodes))]; s.clients > 0 && n.Status != nil && n.Status.Online {
			o := &Op{Client: s.clients, Register: s.registers[0]}
			s.History = append(s.History, o)
			w.Read(n, o, nil)
			w.AbandonOnCrash(o)
		}
		if !s.stopped {
			w.After(time.Duration(w.Rng.IntN(60))*time.Millisecond, read)
		}
	}
	w.After(time.Second, depose)
	w.After(time.Second, read)
	err = s.Run()
	if errors.Is(err, errQuorumLost) || errors.Is(err, errUnchecked) {
		err = nil
	}
	return deposedRequests, err
}

func TestFollowerReadsAreLinearizable(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	total := 0
	for seed := *first; seed < *first+uint64(tier.Pick(6, 40, 1000)); seed++ {
		n, err := runFollowerReads(t, seed, core.InjectedBugs{})
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		total += n
	}
	if total == 0 {
		t.Error("no deposed leader has received a request")
	}
}

func TestFollowerReadBugsAreCaught(t *testing.T) {
	injectsBugs(t)
	for name, bugs := range map[string]core.InjectedBugs{
		"a request from another term":          {ConfirmAnyTerm: true},
		"a read joins a request that was sent": {JoinSentReads: true},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(300) {
				if _, err := runFollowerReads(t, seed+1, bugs); err != nil {
					t.Logf("seed %d: %.200v", seed+1, err)
					return
				}
			}
			t.Error("not detected")
		})
	}
}

// A read on one of three voters takes one round trip. Other members and larger quorums need a round as well.
func TestRoundTripsOfFollowerRead(t *testing.T) {
	const rtt = 40 * time.Millisecond
	for name, c := range map[string]struct {
		nodes, want int
		voter       bool
	}{
		"three voters": {3, 1, true},
		"two voters":   {2, 1, true},
		"a spare":      {4, 2, false},
		"five voters":  {5, 2, true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 1, c.nodes)
			f.Net.Delay = rtt / 2
			f.add(f.leader(), time.Second)
			f.Run(time.Second)
			for _, m := range f.leader().Status.Members {
				if n := f.nodes[m.Peer[0]-1]; m.Voter == c.voter && n != f.leader() {
					start := f.Now()
					if got := f.read(n); got != "1" || int((f.Now()-start+rtt/2)/rtt) != c.want {
						t.Errorf("read %q after %v, want %d round trips", got, f.Now()-start, c.want)
					}
					return
				}
			}
			t.Fatal("no such member")
		})
	}
}
