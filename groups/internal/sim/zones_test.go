package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// zoneFixture is a group whose nodes have zones.
type zoneFixture struct {
	*fixture
	zones   []string // by node index; "-" means no zone
	checker *checker
}

// newZoneFixture starts one node for each letter of the layout. Even seeds bootstrap with all nodes, and odd seeds start
// the nodes one by one.
func newZoneFixture(t *testing.T, seed uint64, layout string, durable bool) *zoneFixture {
	cryptotest.SetGlobalRandom(t, seed)
	w := New(seed, Network{Delay: time.Millisecond, Jitter: time.Duration(1+seed%20) * time.Millisecond})
	s := &zoneFixture{&fixture{World: w, t: t}, strings.Split(layout, ""), newChecker()}
	s.OnStatus = s.checker.checkStatus
	s.Tune = func(c *core.Config) { c.Zone = strings.Trim(s.zones[c.Self[0]-1], "-") }
	for i := range s.zones {
		if durable {
			s.Disks[i] = s.newDisk()
		}
		if seed%2 == 0 {
			s.Start(i, core.Normal, len(layout))
		} else {
			s.Start(i, core.Normal, 1)
			s.within(20*time.Second, "the new member", s.Converged)
		}
	}
	return s
}

// votes returns the numbers of voters per zone in ascending order, such as "[1 2 2]".
func (s *zoneFixture) votes() string {
	var votes []int
	for _, zone := range slices.Compact(slices.Sorted(slices.Values(s.zones))) {
		voters := slices.DeleteFunc(slices.Clone(s.nodes), func(n *Node) bool { return s.zones[n.Index] != zone || !s.isVoter(n) })
		if len(voters) > 0 {
			votes = append(votes, len(voters))
		}
	}
	slices.Sort(votes)
	return fmt.Sprint(votes)
}

// settle waits until all nodes are members, the votes are as given, and the leader is quiescent.
func (s *zoneFixture) settle(votes string) {
	s.t.Helper()
	s.within(time.Minute, "the votes "+votes, func() bool { return s.Converged() && s.quiescent() && s.votes() == votes })
	index := s.leader().Status.RaftIndex
	s.Run(12 * time.Second)
	if s.leader().Status.RaftIndex != index {
		s.t.Fatalf("the membership has changed again; the votes are %s", s.votes())
	}
	s.checker.compareLogs(s.nodes)
	if s.checker.err != nil {
		s.t.Fatal(s.checker.err)
	}
}

func (s *zoneFixture) quiescent() bool { return s.leader() != nil && s.leader().quiescence != nil }

// write executes commands on a node for the given time.
func (s *zoneFixture) write(n *Node, d time.Duration) {
	s.t.Helper()
	for end := s.Now() + d; s.Now() < end; s.Run(300 * time.Millisecond) {
		if o := s.add(n, 10*time.Second); o.Result != fmt.Sprint(s.calls) {
			s.t.Fatalf("command %d returned %s", s.calls, o.Result)
		}
	}
}

var zoneLayouts = []struct{ layout, votes string }{
	{"aaabbbccc", "[1 2 2]"},
	{"aaaaaaabc", "[1 1 1]"},
	{"aaaabbc", "[1 2 2]"},
	{"--aabbc", "[1 2 2]"},
	{"aabbc", "[1 2 2]"},
	{"aaaabcd", "[1 1 1 2]"},
	{"aabc", "[1 1 1]"},
}

// Each zone in turn crashes or is partitioned, for a random time. The other zones keep committing, and the votes return.
func TestZonesFailAndReturn(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for seed := uint64(1); seed <= sample(420); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			x := zoneLayouts[int(seed)%len(zoneLayouts)]
			s := newZoneFixture(t, seed, x.layout, seed%3 != 0)
			s.settle(x.votes)
			for _, zone := range []string{"a", "b", "c"} {
				lost := slices.DeleteFunc(slices.Clone(s.nodes), func(n *Node) bool { return s.zones[n.Index] != zone })
				survivor := s.nodes[slices.IndexFunc(s.zones, func(z string) bool { return z != zone })]
				fault := s.Rng.IntN(3)
				if fault == 0 {
					s.partition(func(i int) int { return strings.Count(s.zones[i], zone) }, len(s.zones))
				} else {
					for _, n := range lost {
						s.Crash(n, fault == 1)
					}
				}
				s.write(survivor, time.Duration(1+s.Rng.IntN(25))*time.Second)
				if s.Rng.IntN(2) == 0 {
					s.within(30*time.Second, "quiescence without zone "+zone, s.quiescent)
				}
				if fault == 0 {
					s.Heal()
				} else {
					for _, n := range lost {
						s.Start(n.Index, core.Normal, joinOnly)
					}
				}
				s.write(survivor, 2*time.Second)
				s.settle(x.votes)
			}
		})
	}
}

// Rolling restarts add zones to a group, change them, and remove them. No shutdown waits for its timeout.
func TestRollingRestartsChangeZones(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for seed := uint64(1); seed <= sample(100); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := newZoneFixture(t, seed, "------", true)
			s.settle("[5]")
			for _, x := range [][2]string{{"aaabbc", "[1 2 2]"}, {"bcaaaa", "[1 1 1]"}, {"aaabbb", "[2 3]"}, {"------", "[5]"}} {
				for _, i := range s.Rng.Perm(len(s.nodes)) {
					n := s.nodes[i]
					n.do(func() { n.eng.Shutdown(n.clock()) })
					s.within(2900*time.Millisecond, "the shutdown", func() bool { return n.Left })
					s.Crash(n, false)
					s.write(s.other(), time.Second)
					s.zones[i] = x[0][i : i+1]
					s.Start(i, core.Normal, joinOnly)
					s.within(20*time.Second, "the restart", s.Converged)
				}
				s.settle(x[1])
			}
		})
	}
}
