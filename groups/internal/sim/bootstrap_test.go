package sim

import (
	"fmt"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// runBootstrap bootstraps a group of durable members that all expect each other, while it crashes and partitions them,
// especially right after they promise or vote. There must never be a second history.
func runBootstrap(t *testing.T, seed uint64, injected core.InjectedBugs) (crashes int, err error) {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: 20 * time.Millisecond})
	w.Bugs.Core, w.SkipsDelay = injected, seed%2 == 0
	if *trace {
		w.EnableTrace()
		defer func() { t.Log("\n" + strings.Join(w.Trace(), "\n")) }()
	}
	n := 3 + w.Rng.IntN(3)
	w.drawSlowLinks(n)
	var bootstrapped core.HistoryID
	w.OnStatus = func(x *Node) {
		if x.Fatal != nil && err == nil {
			err = fmt.Errorf("%v failed: %w", x, x.Fatal)
		}
		if x.Status == nil || x.Status.HistoryID.IsZero() {
			return
		}
		if bootstrapped.IsZero() {
			bootstrapped = x.Status.HistoryID
		}
		if x.Status.HistoryID != bootstrapped && err == nil {
			err = fmt.Errorf("%v is in history %x, others in %x", x, x.Status.HistoryID[:4], bootstrapped[:4])
		}
	}
	stopped := false
	crash := func(x *Node) {
		if w.nodes[x.Index] != x || !x.Alive || stopped {
			return
		}
		crashes++
		w.Crash(x, false)
		w.After(time.Duration(50+w.Rng.IntN(3000))*time.Millisecond, func() {
			if w.nodes[x.Index] == x {
				w.Start(x.Index, core.Normal, n)
			}
		})
	}
	w.Filter = func(from, to *Node, m wire.Message) bool {
		switch m.(type) {
		case *wire.Promise, *wire.Accepted:
			if !stopped && w.Rng.IntN(6) == 0 {
				w.After(time.Duration(w.Rng.IntN(60))*time.Millisecond, func() { crash(from) })
				for i := range w.nodes { // isolate the proposer too
					if i != to.Index {
						w.Block(i, to.Index)
						w.Block(to.Index, i)
					}
				}
			}
		}
		return true
	}
	for i := range n {
		w.Disks[i] = w.newDisk()
		w.Start(i, core.Normal, n)
	}
	if w.Rng.IntN(2) == 0 {
		w.Net.Loss = float64(w.Rng.IntN(10)) / 100
	}
	for range 30 {
		w.Run(time.Duration(w.Rng.IntN(1500)) * time.Millisecond)
		switch w.Rng.IntN(3) {
		case 0:
			w.Heal()
		case 1:
			crash(w.nodes[w.Rng.IntN(n)])
		}
	}
	stopped = true
	w.Net.Loss = 0
	w.Heal()
	for _, x := range w.nodes {
		if !x.Alive {
			w.Start(x.Index, core.Normal, n)
		}
	}
	if !w.Until(120*time.Second, func() bool { return err != nil || w.Converged() }) {
		return crashes, fmt.Errorf("the group did not form: %v", (&Scenario{World: w}).describe())
	}
	return crashes, err
}

// TestBootstrap bootstraps groups with ExpectMembers while durable members crash and restart.
func TestBootstrap(t *testing.T) {
	crashes := 0
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		n, err := runBootstrap(t, seed, core.InjectedBugs{})
		crashes += n
		if err != nil {
			t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestBootstrap -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, seed)
		}
	}
	t.Logf("%d seeds: %d crashes", *seeds, crashes)
	if crashes < 3**seeds {
		t.Errorf("only %d crashes", crashes)
	}
}

// TestForgottenBallotIsCaught checks that members that forget their promises bootstrap a second history.
func TestForgottenBallotIsCaught(t *testing.T) {
	injectsBugs(t)
	caught, n := 0, uint64(60)
	if *rates > 0 {
		n = uint64(*rates)
	}
	for seed := uint64(1); seed <= n && (caught == 0 || *rates > 0); seed++ {
		if _, err := runBootstrap(t, seed, core.InjectedBugs{ForgetBallot: true}); err != nil && strings.Contains(err.Error(), "others in") {
			caught++
			if caught == 1 {
				t.Logf("seed %d: %v", seed, err)
			}
		}
	}
	t.Logf("caught in %d of %d seeds", caught, n)
	if caught == 0 {
		t.Errorf("not detected in %d seeds", n)
	}
}

// orphanVote lets a member vote for a history whose initial voters are the two other members. Both crash before the
// history starts.
func orphanVote(t *testing.T, seed uint64) (s *fixture, voter int) {
	cryptotest.SetGlobalRandom(t, seed)
	s = emptyFixture(t, seed)
	votes := make(map[int]core.HistoryID)
	var initialVoters []wire.Member
	s.Filter = func(from, to *Node, m wire.Message) bool {
		if e, ok := m.(*wire.Accept); ok {
			votes[to.Index], initialVoters = e.Value.HistoryID, e.Value.Founders
		}
		switch m.(type) {
		case *wire.Accepted, *wire.Founded:
			return false
		}
		return true
	}
	for i := range 3 {
		s.Start(i, core.Normal, 3)
	}
	s.within(20*time.Second, "a vote from outside the initial voters", func() bool {
		for i, v := range votes {
			mine := v.IsZero()
			for _, f := range initialVoters {
				mine = mine || int(f.Peer[0])-1 == i
			}
			if !mine {
				voter = i
				return true
			}
		}
		return false
	})
	s.Run(100 * time.Millisecond)
	for i := range 3 {
		if i != voter {
			s.Crash(s.nodes[i], false)
		}
	}
	s.Filter = nil
	return s, voter
}

// A vote is released once all initial voters of its history have restarted without their logs.
func TestVoteIsReleased(t *testing.T) {
	for seed := uint64(1); seed <= sample(20); seed++ {
		s, voter := orphanVote(t, seed)
		// Only one initial voter runs at a time, so every quorum needs the member that voted.
		a, b := (voter+1)%3, (voter+2)%3
		s.Start(a, core.Normal, 3)
		s.Run(5 * time.Second)
		s.Crash(s.nodes[a], false)
		s.Start(b, core.Normal, 3)
		s.within(30*time.Second, "group of two", func() bool {
			return s.nodes[b].Status != nil && s.nodes[voter].Status.Online && s.nodes[b].Status.Online && s.nodes[b].Status.HistoryID == s.nodes[voter].Status.HistoryID
		})
		s.Start(a, core.Normal, 3)
		s.within(30*time.Second, "convergence", s.Converged)
	}
}

// A vote stays binding while an initial voter is merely silent, and the status explains the remedy.
func TestVoteBindsWhileInitialVoterIsSilent(t *testing.T) {
	for seed := uint64(1); seed <= sample(20); seed++ {
		s, voter := orphanVote(t, seed)
		a, b := (voter+1)%3, (voter+2)%3
		s.Start(a, core.Normal, 3)
		s.Run(60 * time.Second)
		st := s.nodes[voter].Status
		if !st.HistoryID.IsZero() || !strings.Contains(st.Reason, s.nodes[b].Peer.Short()) || !strings.Contains(st.Reason, "join it again") {
			t.Fatalf("in history %x, reason %q", st.HistoryID[:4], st.Reason)
		}
		// By now the second member is bound too and reports the same reason. After both leave and rejoin, they
		// bootstrap a new history.
		if other := s.nodes[a].Status.Reason; other != st.Reason {
			t.Fatalf("reasons differ: %q and %q", other, st.Reason)
		}
		s.leave(s.nodes[voter])
		s.leave(s.nodes[a])
		s.Start(voter, core.Normal, 3)
		s.Start(a, core.Normal, 3)
		s.within(30*time.Second, "group of two", func() bool {
			return s.nodes[a].Status != nil && s.nodes[a].Status.Online && s.nodes[voter].Status != nil && s.nodes[voter].Status.Online
		})
	}
}
