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

// What a leader's time is, by what it has heard.
func TestLead(t *testing.T) {
	t.Parallel()
	heard := func(t Time, at time.Duration) Clock {
		var c Clock
		c.ObserveLeader(at, t, 1)
		return c
	}
	for _, c := range []struct {
		name  string
		clock Clock
		at    Reading
		last  Time // in the log
		want  Time
	}{
		{"the first of a group", Clock{}, Reading{time.Hour, day}, 0, day},
		{"without a wall clock", Clock{}, Reading{time.Hour, 0}, 0, 0},
		{"without a wall clock, after others", Clock{}, Reading{time.Hour, 0}, day, day},
		{"all started again", Clock{}, Reading{time.Hour, 2 * day}, day, 2 * day},
		{"all started again, wall clock behind", Clock{}, Reading{time.Hour, day}, 2 * day, 2 * day},
		{"wall clock beyond belief", Clock{}, Reading{time.Hour, 1<<63 - 1}, 0, MaxTime},
		{"took over", heard(day, time.Hour), Reading{time.Hour + time.Second, day + sec}, day, day + sec},
		{"took over, wall clock ahead", heard(day, time.Hour), Reading{time.Hour + time.Second, 2 * day}, day, day + sec + sec/1000},
		{"took over, wall clock behind", heard(day, time.Hour), Reading{time.Hour + time.Second, 1}, day, day + sec - sec/1000},
		{"took over, wall clock almost right", heard(day, time.Hour), Reading{time.Hour + time.Second, day + sec + 5}, day, day + sec + 5},
		{"after a long rest", heard(day, time.Hour), Reading{25 * time.Hour, 9 * day}, day, 2*day + Time(MaxCorrection)},
		{"at the same moment", heard(day, time.Hour), Reading{time.Hour, 2 * day}, day, day},
		{"the log is later than what was heard", heard(day, time.Hour), Reading{time.Hour, day}, day + 3, day + 3},
		{"wall clock behind, and the log late", heard(day, time.Hour), Reading{time.Hour + time.Second, 1}, day + sec, day + sec},
		{"steady clock that falls", heard(day, time.Hour), Reading{0, day}, day, day},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got := c.clock.Lead(c.at, c.last, 2); got != c.want {
				t.Errorf("%v, want %v", got.UTC(), c.want.UTC())
			}
			if got := c.clock.LeaderTime(c.at.Monotonic); got != c.want {
				t.Errorf("the clock shows %v then, want %v", got.UTC(), c.want.UTC())
			}
		})
	}
}

// What a member shows that does not lead.
func TestHear(t *testing.T) {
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
		t.Error("moments are converted wrongly")
	}
	c.ObserveEntry(day)
	c.ObserveEntry(day - 1)
	show("replayed", time.Hour, day)
	c.ObservePeer(time.Hour, 2*day, 0)
	show("told by a voter", time.Hour+1, 2*day+1)
	c.ObservePeer(time.Hour, 9*day, 0)
	c.ObserveEntry(9 * day)
	show("told by another voter", time.Hour+1, 2*day+1)
	c.ObserveLeader(time.Hour, 2*day+5*sec, 1)
	show("told by the leader", time.Hour, 2*day+5*sec)
	c.ObserveLeader(time.Hour, 2*day+3*sec, 1)
	show("told late by the leader", time.Hour, 2*day+5*sec)
	show("a second later", time.Hour+time.Second, 2*day+5*sec+sec/2)
	show("four seconds later", time.Hour+4*time.Second, 2*day+7*sec)
	show("ten seconds later", time.Hour+10*time.Second, 2*day+13*sec)
	c.ObserveLeader(time.Hour, day, 1)
	show("in another history", time.Hour, day)
	for _, odd := range []Time{0, -1, MaxTime + 1} {
		c.ObserveLeader(time.Hour, odd, 1)
		show("told nonsense", time.Hour, day)
	}
}

// A member that was stopped for a while reads what the leader sent before. If it leads next, the voters know better.
func TestLeadsAfterAStop(t *testing.T) {
	t.Parallel()
	var stopped, voter, behind Clock
	now := time.Hour + 5*time.Second
	stopped.ObserveLeader(now, day, 3) // was sent five seconds ago
	voter.ObserveLeader(time.Hour, day, 3)
	behind.ObserveLeader(now, day+9*sec, 2) // of an earlier leader
	for _, c := range []Clock{behind, voter} {
		stopped.ObservePeer(now, c.LeaderTime(now), c.Term())
	}
	if got := stopped.Lead(Reading{Monotonic: now}, day, 4); got != day+5*sec {
		t.Errorf("the leader begins at %v", got.UTC())
	}
	stopped.ObservePeer(now, voter.LeaderTime(now)+sec, voter.Term()) // a vote that comes late
	if got := stopped.Lead(Reading{Monotonic: now}, day, 4); got != day+5*sec {
		t.Errorf("the leader continues at %v", got.UTC())
	}
}

// model is a group of clocks, with messages that take their time and wall clocks that show anything.
type model struct {
	*rapid.T
	real    time.Duration
	members []*modelMember
	leader  int
	term    uint64
	log     []stamped
}

type modelMember struct {
	Clock
	boot time.Duration // the steady clock counts from there
	skew Time
	mail []letter
}

type letter struct {
	sent time.Duration
	time Time
	term uint64
}

type stamped struct {
	made time.Duration
	time Time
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

// wait lets time pass. What the leader sent before comes to the others.
func (m *model) wait() {
	m.real += time.Duration(rapid.OneOf(rapid.Int64Range(0, int64(time.Second)), rapid.Int64Range(0, int64(24*time.Hour))).Draw(m.T, "passes"))
	for _, x := range m.members {
		for _, l := range x.mail {
			x.hear(m, l)
		}
		x.mail = nil
	}
}

func (x *modelMember) hear(m *model, l letter) {
	before := x.Now(m.reading(x).Monotonic)
	runs := x.Running()
	x.ObserveLeader(m.reading(x).Monotonic, l.time, l.term)
	if now := x.Now(m.reading(x).Monotonic); runs && now < before && before-now <= Time(aheadMost) {
		m.Fatalf("a member's time went back by %v", time.Duration(before-now))
	}
}

// stamp has the leader write an entry and tell the others.
func (m *model) stamp() {
	l := m.members[m.leader]
	now := l.Lead(m.reading(l), m.last(), m.term)
	m.log = append(m.log, stamped{m.real, now})
	for i, x := range m.members {
		if i != m.leader {
			x.mail = append(x.mail, letter{m.real, now, m.term})
		}
	}
}

// elect has another member lead, that has the log, and so has heard of what was written. The others vote.
func (m *model) elect() {
	m.leader = rapid.IntRange(0, len(m.members)-1).Draw(m.T, "leader")
	l := m.members[m.leader]
	for _, x := range l.mail {
		l.hear(m, x)
	}
	l.mail = nil
	m.term++
	for i, x := range m.members {
		if i != m.leader && x.Running() {
			l.ObservePeer(m.reading(l).Monotonic, x.LeaderTime(m.reading(x).Monotonic), x.Term())
		}
	}
	m.stamp()
}

// restart begins a new life of a member, with another wall clock.
func (m *model) restart(i int) {
	m.members[i] = &modelMember{
		boot: m.real - time.Duration(rapid.Int64Range(0, int64(time.Hour)).Draw(m.T, "uptime")),
		skew: Time(rapid.Int64Range(-int64(time.Hour), int64(time.Hour)).Draw(m.T, "skew")),
	}
	m.members[i].ObserveEntry(m.last())
}

// While a member is up, time in the log passes like real time, whichever member leads. It never goes back, even if all
// start again.
func TestTimePassesLikeRealTime(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		m := &model{T: t, members: make([]*modelMember, rapid.IntRange(1, 5).Draw(t, "members"))}
		for i := range m.members {
			m.restart(i)
		}
		m.stamp()
		since := 0 // entry since which a member has been up all the time
		t.Repeat(map[string]func(*rapid.T){
			"wait":  func(t *rapid.T) { m.T = t; m.wait() },
			"stamp": func(t *rapid.T) { m.T = t; m.stamp() },
			"elect": func(t *rapid.T) { m.T = t; m.elect() },
			"set a wall clock": func(t *rapid.T) {
				m.members[rapid.IntRange(0, len(m.members)-1).Draw(t, "whose")].skew += Time(rapid.Int64Range(-int64(time.Hour), int64(time.Hour)).Draw(t, "step"))
			},
			"restart": func(t *rapid.T) {
				m.T = t
				m.wait() // those that stay have the log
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
					passed, real := time.Duration(last.time-e.time), last.made-e.made
					if passed < 0 {
						t.Fatalf("time went back by %v", -passed)
					}
					if i >= since && passed > real+real/SlewDivisor+MaxCorrection {
						t.Fatalf("%v passed in %v", passed, real)
					}
				}
			},
		})
	})
}
