package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
	down = time.Duration(-1) // in place of a skew, a node that does not start
)

// stampedFixture returns a durable group that has one command and right clocks.
func stampedFixture(t *testing.T, nodes int) *fixture {
	s := emptyFixture(t, 1)
	for i := range nodes {
		s.Disks[i] = s.newDisk()
		s.Start(i, core.Normal, nodes)
	}
	s.within(time.Minute, "voters", func() bool { return s.Converged() && s.leader().Status.Voters == nodes })
	s.add(s.nodes[0], time.Second)
	s.Run(time.Second)
	return s
}

// restartWith restarts all nodes with the given skews, and waits until node 0 leads.
func (f *fixture) restartWith(skews ...time.Duration) {
	f.t.Helper()
	for _, n := range f.nodes {
		f.Crash(n, false)
	}
	f.Filter = func(from, _ *Node, m wire.Message) bool { // only node 0 campaigns
		x, ok := m.(*wire.Raft)
		return !ok || from.Index == 0 || !strings.HasSuffix(x.Msg.GetType().String(), "Vote")
	}
	for i, skew := range skews {
		f.Skews[i] = skew
		if skew != down {
			f.Start(i, core.Normal, len(skews))
		}
	}
	f.within(time.Minute, "a leader", func() bool { return f.leader() != nil && f.leader().Status.Online })
}

// setClock sets the wall clock of a node, and wakes its engine as a driver does.
func (f *fixture) setClock(i int, skew time.Duration) {
	f.Skews[i] = skew
	n := f.nodes[i]
	n.do(func() { n.eng.Tick(n.clock()) })
	f.Run(2 * time.Second)
}

// wantOffset checks by how much the time of a new command is ahead of the real time.
func (f *fixture) wantOffset(want time.Duration) {
	f.t.Helper()
	n := f.leader()
	f.add(n, 10*time.Second)
	got := time.Duration(n.Log[len(n.Log)-1].Time-wallStart) - f.Now()
	if (got - want).Abs() > 20*time.Second {
		f.t.Fatalf("the group time is off by %v, want %v", got, want)
	}
}

// advanceTime makes a RequestTime on a node and returns its failure.
func (f *fixture) advanceTime(n *Node) (failure string) {
	f.t.Helper()
	done := false
	n.do(func() {
		n.eng.HandleRequest(n.clock(), &core.Request{Kind: core.RequestTime, Host: func(a core.Response) { failure, done = a.Failure, true }})
	})
	f.within(10*time.Second, "a response", func() bool { return done })
	return failure
}

// After all members restart, the time jumps only as far as a quorum of the clocks, and only if that is plausible.
func TestTimeAfterRestartWithWrongClocks(t *testing.T) {
	t.Parallel()
	type skews = []time.Duration
	for _, c := range []struct {
		name   string
		skews  skews // the first node leads; a downtime is a skew of all nodes
		config func(*core.Config)
		want   time.Duration
	}{
		{"leader a year ahead", skews{year, 0, 0}, nil, 0},
		{"leader an hour ahead", skews{time.Hour, 0, 0}, nil, 0},
		{"leader an hour ahead, a voter down", skews{time.Hour, 0, down}, nil, 0},
		{"follower an hour ahead", skews{0, time.Hour, 0}, nil, 0},
		{"two of five ahead", skews{time.Hour, time.Hour, 0, 0, 0}, nil, 0},
		{"two of five ahead, two down", skews{time.Hour, time.Hour, 0, down, down}, nil, 0},
		{"leader behind after a downtime", skews{-year, time.Hour, time.Hour}, nil, time.Hour},
		{"all behind", skews{-year, -year, -year}, nil, 0},
		{"long downtime", skews{89 * day, 89 * day, 89 * day}, nil, 89 * day},
		{"long downtime, leader ahead", skews{year, 9 * day, 9 * day}, nil, 9 * day},
		{"two clocks ahead that differ", skews{9 * day, 20 * day, 0}, nil, 0},
		{"all past the limit", skews{91 * day, 91 * day, 91 * day}, nil, 0},
		{"time was behind", skews{9 * day, 9 * day, 9 * day}, func(c *core.Config) { c.TimeWasBehind = true }, 0},
		{"single, short downtime", skews{day - time.Minute}, nil, day - time.Minute},
		{"single, past the limit", skews{30*day + time.Minute}, nil, 0},
		{"single, long downtime", skews{30*day - time.Minute}, nil, 30*day - time.Minute},
		{"single, time was behind", skews{3 * day}, func(c *core.Config) { c.TimeWasBehind = true }, 0},
		{"single, past a lower limit", skews{day + time.Minute}, func(c *core.Config) { c.MaxDowntimeMinutes = 24 * 60 }, 0},
		{"leader days ahead, a voter down", skews{9 * day, 0, down}, nil, 0},
		{"single, confirmed by NTP", skews{40 * day}, synchronized, 40 * day},
		{"single, confirmed by NTP, past the limit", skews{year}, synchronized, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := stampedFixture(t, len(c.skews))
			s.Tune = c.config
			s.restartWith(c.skews...)
			s.wantOffset(c.want)
		})
	}
}

func synchronized(c *core.Config) { c.ClockSynchronized = func() bool { return true } }

// The first time of a group does not depend on a minority's clock, whichever member bootstraps it.
func TestBootstrapWithWrongClock(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{year, -year} {
		for wrong := range 3 {
			s := emptyFixture(t, 1)
			s.Skews[wrong] = skew
			for i := range 3 {
				s.Start(i, core.Normal, 3)
			}
			s.within(time.Minute, "convergence", s.Converged)
			s.wantOffset(0)
		}
	}
}

// A leader slews toward the clocks of a quorum, not toward its own.
func TestLeaderDoesNotSlewToItsOwnClock(t *testing.T) {
	t.Parallel()
	s := stampedFixture(t, 3)
	leader := s.leader()
	driftAfterCommands := func() time.Duration {
		for range 60 {
			s.add(leader, time.Second)
			s.Run(time.Second)
		}
		return time.Duration(leader.Time()-wallStart) - s.Now()
	}
	s.setClock(leader.Index, year)
	if drift := driftAfterCommands(); drift.Abs() > 10*time.Millisecond {
		t.Errorf("the time drifted by %v toward one clock", drift)
	}
	s.setClock(s.other(leader).Index, year)
	if drift := driftAfterCommands(); drift < 40*time.Millisecond || drift > 70*time.Millisecond {
		t.Errorf("the time drifted by %v toward two clocks, want 0.1%% of a minute", drift)
	}
}

// A time that is behind catches up when a wrong clock is corrected or confirmed, but not once a command has used it.
func TestCorrectedClock(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{year, -year} {
		s := stampedFixture(t, 1)
		s.restartWith(skew)
		s.setClock(0, time.Hour)
		s.wantOffset(time.Hour)

		s = stampedFixture(t, 1)
		s.restartWith(skew)
		s.wantOffset(0)
		s.setClock(0, time.Hour)
		s.wantOffset(0)
	}

	s, confirmed := stampedFixture(t, 1), false
	s.Tune = func(c *core.Config) { c.ClockSynchronized = func() bool { return confirmed } }
	s.restartWith(40 * day)
	s.Run(10 * time.Second)
	confirmed = true
	s.within(2*time.Minute, "the jump of an idle group", func() bool { return s.nodes[0].Time() > wallStart+clock.Time(40*day) })
}

// An idle group stores its time, so that a restart does not take the idle period for a downtime.
func TestIdleGroupStoresItsTime(t *testing.T) {
	t.Parallel()
	s := stampedFixture(t, 1)
	s.nodes[0].uptime += 40 * day
	s.setClock(0, 40*day)
	s.restartWith(40 * day)
	s.wantOffset(40 * day)
	if commands := len(s.nodes[0].Log); commands != 2 {
		t.Errorf("%d commands, want 2", commands)
	}
}

func TestAdvanceTime(t *testing.T) {
	t.Parallel()
	s := stampedFixture(t, 3)
	s.restartWith(year, year, 2*year)
	s.wantOffset(0)
	if failure := s.advanceTime(s.nodes[2]); !strings.Contains(failure, "do not agree") {
		t.Errorf("on the node with the wrong clock: %q", failure)
	}
	s.wantOffset(0)
	if failure := s.advanceTime(s.nodes[1]); failure != "" {
		t.Fatal(failure)
	}
	s.Run(time.Second)
	s.restartWith(0, 0, 0) // the new time is in the log
	s.wantOffset(year)
	if failure := s.advanceTime(s.nodes[1]); !strings.Contains(failure, "cannot be set back") {
		t.Errorf("with a time that is ahead: %q", failure)
	}
}

// unstampedFixture returns a durable group without commands whose clocks all have the same skew.
func unstampedFixture(t *testing.T, nodes int, skew time.Duration) *fixture {
	s := emptyFixture(t, 1)
	for i := range nodes {
		s.Disks[i], s.Skews[i] = s.newDisk(), skew
		s.Start(i, core.Normal, nodes)
	}
	s.within(time.Minute, "voters", func() bool { return s.Converged() && s.leader().Status.Voters == nodes })
	s.Run(10 * time.Second)
	return s
}

// A group without commands follows a quorum of the clocks in both directions, but not the leader's clock alone.
func TestUnusedGroupFollowsCorrectedClocks(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{year, -year} {
		for _, nodes := range []int{1, 3} {
			s := unstampedFixture(t, nodes, skew)
			for i := range nodes {
				s.setClock(i, 0)
			}
			s.wantOffset(0)
		}
		s := unstampedFixture(t, 3, 0)
		s.setClock(s.leader().Index, skew)
		s.wantOffset(0)
	}
}

// A voter that has missed the correction does not pass the wrong time to the next leader.
func TestMissedCorrectionDoesNotSpread(t *testing.T) {
	t.Parallel()
	s := unstampedFixture(t, 3, year)
	leader := s.leader()
	stale := s.other(leader)
	s.Filter = func(from, to *Node, _ wire.Message) bool { return from != stale && to != stale }
	for i := range 3 {
		s.setClock(i, 0)
	}
	s.wantOffset(0)
	s.Run(time.Second)
	s.Crash(leader, false)
	s.Filter = nil
	s.within(time.Minute, "a leader", func() bool { return s.leader() != nil && s.leader().Status.Online })
	s.wantOffset(0)
}
