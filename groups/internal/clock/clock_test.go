package clock

import (
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	sec = Time(time.Second)
	day = 24 * 3600 * sec
)

// TestLead checks a new leader's time for various clock states.
func TestLead(t *testing.T) {
	t.Parallel()
	observed := func(t Time, at time.Duration) Clock {
		var c Clock
		c.ObserveLeader(at, t, 1)
		return c
	}
	jumped := func(c Clock, to Time) Clock {
		c.Jump(time.Hour, to)
		return c
	}
	for _, c := range []struct {
		name  string
		clock Clock
		at    Reading
		last  Time // latest time in the log
		want  Time
	}{
		{"first leader", Clock{}, Reading{time.Hour, day}, 0, 0},
		{"first leader after a jump", jumped(Clock{}, day), Reading{time.Hour, day}, 0, day},
		{"all restarted", Clock{}, Reading{time.Hour, 2 * day}, day, day},
		{"all restarted, after a jump", jumped(Clock{}, 2*day), Reading{time.Hour, 0}, day, 2 * day},
		{"jump backward", jumped(observed(2*day, time.Hour), day), Reading{time.Hour, 0}, day, 2 * day},
		{"all restarted, wall clock behind", Clock{}, Reading{time.Hour, day}, 2 * day, 2 * day},
		{"jump out of range", jumped(Clock{}, 1<<63-1), Reading{time.Hour, 0}, 0, MaxTime},
		{"failover", observed(day, time.Hour), Reading{time.Hour + time.Second, day + sec}, day, day + sec},
		{"failover, wall clock ahead", observed(day, time.Hour), Reading{time.Hour + time.Second, 2 * day}, day, day + sec + sec/1000},
		{"failover, wall clock behind", observed(day, time.Hour), Reading{time.Hour + time.Second, 1}, day, day + sec - sec/1000},
		{"failover, wall clock almost right", observed(day, time.Hour), Reading{time.Hour + time.Second, day + sec + 5}, day, day + sec + 5},
		{"after a long idle period", observed(day, time.Hour), Reading{25 * time.Hour, 9 * day}, day, 2*day + Time(MaxCorrection)},
		{"at the same moment", observed(day, time.Hour), Reading{time.Hour, 2 * day}, day, day},
		{"log ahead of the clock", observed(day, time.Hour), Reading{time.Hour, day}, day + 3, day + 3},
		{"wall clock behind, log ahead", observed(day, time.Hour), Reading{time.Hour + time.Second, 1}, day + sec, day + sec},
		{"monotonic clock goes backward", observed(day, time.Hour), Reading{0, day}, day, day},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got := c.clock.Lead(c.at, c.last, 2); got != c.want {
				t.Errorf("%v, want %v", got.UTC(), c.want.UTC())
			}
			if got := c.clock.LeaderTime(c.at.Monotonic); got != c.want {
				t.Errorf("the clock shows %v afterward, want %v", got.UTC(), c.want.UTC())
			}
		})
	}
}

// TestFollowerTime checks the time that a follower reports.
func TestFollowerTime(t *testing.T) {
	t.Parallel()
	var c Clock
	show := func(what string, at time.Duration, want Time) {
		t.Helper()
		if got := c.Now(at); got != want {
			t.Errorf("%s: %v, want %v", what, got.UTC(), want.UTC())
		}
	}
	show("new", time.Hour, 0)
	if !Time(0).UTC().IsZero() || !day.UTC().Equal(time.Unix(24*3600, 0)) {
		t.Error("UTC returned the wrong time")
	}
	c.ObserveEntry(day)
	c.ObserveEntry(day - 1)
	show("replayed", time.Hour, day)
	c.ObservePeer(time.Hour, 2*day, 0)
	show("time from a voter", time.Hour+1, 2*day+1)
	c.ObservePeer(time.Hour, 9*day, 0)
	c.ObserveEntry(9 * day)
	show("time from another voter", time.Hour+1, 2*day+1)
	c.ObserveLeader(time.Hour, 2*day+5*sec, 1)
	show("time from the leader", time.Hour, 2*day+5*sec)
	c.ObserveLeader(time.Hour, 2*day+3*sec, 1)
	show("delayed time from the leader", time.Hour, 2*day+5*sec)
	show("a second later", time.Hour+time.Second, 2*day+5*sec+sec/2)
	show("four seconds later", time.Hour+4*time.Second, 2*day+7*sec)
	show("ten seconds later", time.Hour+10*time.Second, 2*day+13*sec)
	c.ObserveLeader(time.Hour, day, 1)
	show("in another history", time.Hour, day)
	for _, odd := range []Time{0, -1, MaxTime + 1} {
		c.ObserveLeader(time.Hour, odd, 1)
		show("invalid time", time.Hour, day)
	}
}

// A member whose process was stopped receives stale times from the leader. If it becomes leader, the voters correct its
// time.
func TestVotersCorrectStaleLeader(t *testing.T) {
	t.Parallel()
	var stopped, voter, behind Clock
	now := time.Hour + 5*time.Second
	stopped.ObserveLeader(now, day, 3) // sent five seconds ago
	voter.ObserveLeader(time.Hour, day, 3)
	behind.ObserveLeader(now, day+9*sec, 2) // from an earlier leader
	for _, c := range []Clock{behind, voter} {
		stopped.ObservePeer(now, c.LeaderTime(now), c.Term())
	}
	if got := stopped.Lead(Reading{Monotonic: now}, day, 4); got != day+5*sec {
		t.Errorf("the leader starts at %v", got.UTC())
	}
	stopped.ObservePeer(now, voter.LeaderTime(now)+sec, voter.Term()) // a late vote
	if got := stopped.Lead(Reading{Monotonic: now}, day, 4); got != day+5*sec {
		t.Errorf("the leader continues at %v", got.UTC())
	}
}

// model is a group of clocks with delayed messages and arbitrary wall clocks.
type model struct {
	*rapid.T
	real    time.Duration
	members []*modelMember
	leader  int
	term    uint64
	log     []entry
}

type modelMember struct {
	Clock
	boot  time.Duration // origin of the monotonic clock
	skew  Time
	inbox []message
}

type message struct {
	sent time.Duration
	time Time
	term uint64
}

type entry struct {
	realTime time.Duration
	time     Time
}

func (m *model) reading(x *modelMember) Reading {
	return Reading{Monotonic: m.real - x.boot, Wall: 1000*day + Time(m.real) + x.skew}
}

func (m *model) last() Time {
	if len(m.log) == 0 {
		return 0
	}
	return m.log[len(m.log)-1].time
}

// wait advances real time and delivers the leader's pending messages.
func (m *model) wait() {
	m.real += time.Duration(rapid.OneOf(rapid.Int64Range(0, int64(time.Second)), rapid.Int64Range(0, int64(24*time.Hour))).Draw(m.T, "passes"))
	for _, x := range m.members {
		for _, l := range x.inbox {
			x.receive(m, l)
		}
		x.inbox = nil
	}
}

func (mm *modelMember) receive(m *model, l message) {
	before := mm.Now(m.reading(mm).Monotonic)
	runs := mm.Running()
	mm.ObserveLeader(m.reading(mm).Monotonic, l.time, l.term)
	if now := mm.Now(m.reading(mm).Monotonic); runs && now < before && before-now <= Time(maxAhead) {
		m.Fatalf("a member's time went back by %v", time.Duration(before-now))
	}
}

// appendEntry makes the leader append an entry and send its time to the other members.
func (m *model) appendEntry() {
	l := m.members[m.leader]
	if !l.Running() {
		l.Jump(m.reading(l).Monotonic, m.reading(l).Wall)
	}
	now := l.Lead(m.reading(l), m.last(), m.term)
	m.log = append(m.log, entry{m.real, now})
	for i, x := range m.members {
		if i != m.leader {
			x.inbox = append(x.inbox, message{m.real, now, m.term})
		}
	}
}

// elect elects a random member. That member has the whole log, so it first receives its pending messages. All other
// members vote.
func (m *model) elect() {
	m.leader = rapid.IntRange(0, len(m.members)-1).Draw(m.T, "leader")
	l := m.members[m.leader]
	for _, x := range l.inbox {
		l.receive(m, x)
	}
	l.inbox = nil
	m.term++
	for i, x := range m.members {
		if i != m.leader && x.Running() {
			l.ObservePeer(m.reading(l).Monotonic, x.LeaderTime(m.reading(x).Monotonic), x.Term())
		}
	}
	m.appendEntry()
}

// restart restarts a member with a new wall clock.
func (m *model) restart(i int) {
	m.members[i] = &modelMember{
		boot: m.real - time.Duration(rapid.Int64Range(0, int64(time.Hour)).Draw(m.T, "uptime")),
		skew: Time(rapid.Int64Range(-int64(time.Hour), int64(time.Hour)).Draw(m.T, "skew")),
	}
	m.members[i].ObserveEntry(m.last())
}

// While any member stays up, the time in the log passes like real time, whichever member leads. It never goes backward,
// even if all members restart.
func TestTimePassesLikeRealTime(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := &model{T: t, members: make([]*modelMember, rapid.IntRange(1, 5).Draw(t, "members"))}
		for i := range m.members {
			m.restart(i)
		}
		m.appendEntry()
		since := 0 // index of the first entry after the last full restart
		t.Repeat(map[string]func(*rapid.T){
			"wait":  func(t *rapid.T) { m.T = t; m.wait() },
			"stamp": func(t *rapid.T) { m.T = t; m.appendEntry() },
			"elect": func(t *rapid.T) { m.T = t; m.elect() },
			"set a wall clock": func(t *rapid.T) {
				m.members[rapid.IntRange(0, len(m.members)-1).Draw(t, "whose")].skew += Time(rapid.Int64Range(-int64(time.Hour), int64(time.Hour)).Draw(t, "step"))
			},
			"restart": func(t *rapid.T) {
				m.T = t
				m.wait() // so that the surviving member has the whole log
				stays := rapid.IntRange(-1, len(m.members)-1).Draw(t, "stays")
				for i := range m.members {
					if i != stays {
						m.restart(i)
					}
				}
				if stays < 0 {
					since = len(m.log)
				}
				m.elect()
			},
			"": func(t *rapid.T) {
				last := m.log[len(m.log)-1]
				for i, e := range m.log[:len(m.log)-1] {
					passed, real := time.Duration(last.time-e.time), last.realTime-e.realTime
					if passed < 0 {
						t.Fatalf("time went back by %v", -passed)
					}
					if i >= since && passed > real+real/SlewDivisor+MaxCorrection {
						t.Fatalf("%v of group time passed in %v of real time", passed, real)
					}
				}
			},
		})
	})
}
