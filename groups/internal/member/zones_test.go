package member

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// parseZones parses zones that are separated by slashes. The members before the first slash have no zone.
func parseZones(t *testing.T, text string) []State {
	all := parse(t, strings.ReplaceAll(text, "/", " "))
	i := 0
	for zone, members := range strings.Split(text, "/") {
		for range strings.FieldsSeq(members) {
			all[i].Zone, all[i].Restarting = strings.Repeat("z", zone), all[i].Closing
			i++
		}
	}
	return all
}

// Each case lists all promotions (+) and demotions (-), with a limit of five voters.
func TestPlanWithZones(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ name, members, want string }{
		{"one zone", "/ A* B C d e f", "+d +e"},
		{"two zones", "/ A* B C D E / f g h", "+f -d +g -e"},
		{"a third zone joins", "/ A* B C / D E f / g h", "+g -c"},
		{"small zones", "/ A* B C d e / F / G", "-b -c"},
		{"a lagging learner does not count", "/ A* b c / D e~ / F", ""},
		{"small zones grow", "/ A* b c / D e / F", "+b +e"},
		{"a zone has just failed", "/ A* B c / D E f / G? h?", ""},
		{"a zone is away", "/ A* B c / D E f / G^ h^", "-g +c"},
		{"a voter is away without a spare", "/ A* B / C D^ / E", "-d -b"},
		{"a voter restarts without a spare", "/ A* B / C D^x / E", ""},
		{"a closing voter is replaced in its zone", "/ A* b / Cx d / E", "+d -c"},
		{"the zone of an absent voter is unknown", "A? / B* C f / D / E", ""},
		{"no move while a voter is unhealthy", "/ A* B C / D E? / f", ""},
		{"a voter has no zone", "A / B* C / D e / F", "+e -a"},
		{"the leader has no zone", "A* / B C / D e / F", "+e transfer"},
		{"too few members have a zone", "A* B C / D / E", ""},
		{"an observer", "/ A* B / C / do", ""},
		{"a volatile member", "/ A*# B# / C# / d", ""},
		{"a volatile member that votes", "/ A*# B# / C# / d+", "+d -b"},
		{"durable members keep the majority", "/ A*# B# C# / D+ / E+", ""},
		{"a durable voter is away", "/ A*# / B# / C#^ d+", ""},
	} {
		all := parseZones(t, x.members)
		var steps []string
		for op, ok := Plan(all, 5); ok && len(steps) < 20; op, ok = Plan(all, 5) {
			all[slices.IndexFunc(all, func(m State) bool { return m.ID == op.Member.ID })].Voter = op.Kind == Promote
			steps = append(steps, fmt.Sprintf("%s%c", map[OpKind]string{Promote: "+", Demote: "-"}[op.Kind], rune(op.Member.ID)))
		}
		if LeaderIsSurplus(all, 5) {
			steps = append(steps, "transfer")
		}
		if got := strings.Join(steps, " "); got != x.want {
			t.Errorf("%s: got %q, want %q", x.name, got, x.want)
		}
	}
}

// A leader must not quiesce while a learner that would improve the placement is catching up or on probation.
func TestLaggingZoneIsNotStable(t *testing.T) {
	t.Parallel()
	if Stable(parseZones(t, "/ A* B C / d~"), 5) {
		t.Error("the membership is stable")
	}
}

// converge applies all planned changes, and checks that each is safe. It also returns the leader's final view.
func converge(t *rapid.T, all []State, limit int) (after, seen []State) {
	for range 4*len(all) + 1 {
		seen = slices.Clone(all)
		PreferDurable(seen)
		op, ok := Plan(seen, limit)
		switch {
		case ok:
			hadQuorum := hasQuorum(all, 0, false)
			all = applyOp(t, all, op)
			if voters, healthy := count(all); !hadQuorum || healthy <= voters/2 {
				t.Fatalf("%+v is not safe: %+v", op, seen)
			}
		case LeaderIsSurplus(seen, limit):
			next, _ := Successor(seen)
			for i := range all {
				all[i].Leader = all[i].ID == next
			}
		case !transferLeadership(all, seen):
			return all, seen
		}
	}
	t.Fatalf("the plan does not terminate: %+v", all)
	return nil, nil
}

// survives reports whether the voters keep a quorum if any zone fails together with all members that have no zone.
func survives(voters []State) bool {
	for _, lost := range voters {
		left := slices.DeleteFunc(slices.Clone(voters), func(m State) bool { return m.Zone == lost.Zone || m.Zone == "" })
		if len(left) <= len(voters)/2 {
			return false
		}
	}
	return true
}

// largestSurvivingSet tries all permitted sets of voters, and returns the size of the largest set that survives, or zero.
func largestSurvivingSet(all []State, limit int) (size int) {
	for bits := range 1 << len(all) {
		var voters []State
		durable, durableSpare := 0, false
		for i, m := range all {
			switch {
			case m.Observer:
			case bits>>i&1 == 0:
				durableSpare = durableSpare || m.Durable
			case m.Durable:
				durable++
				fallthrough
			default:
				voters = append(voters, m)
			}
		}
		if n := len(voters); n > size && n <= limit && n%2 == 1 && (durable > n/2 || !durableSpare) && survives(voters) {
			size = n
		}
	}
	return size
}

// From any state, the plan takes safe steps and terminates. Once all members are healthy, the voters survive the loss of
// any zone if some set of voters does, and no other leader would change them.
func TestPlacementConverges(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		all := drawStates(t)
		for range rapid.IntRange(0, 9-len(all)).Draw(t, "spares") {
			all = append(all, State{ID: uint64(len(all) + 1), Healthy: true, CaughtUp: true, Durable: rapid.Bool().Draw(t, "durable")})
		}
		limit := rapid.SampledFrom([]int{5, 3, 7, 4, 2, 1}).Draw(t, "max voters")
		for i := range all {
			m := &all[i]
			m.Zone = rapid.SampledFrom([]string{"a", "b", "c", "", "d"}).Draw(t, "zone")
			m.Willing, m.Match = !m.Observer && rapid.Bool().Draw(t, "willing"), 1
			m.Closing = rapid.IntRange(0, 7).Draw(t, "closing") == 7
			m.Restarting = m.Closing && (m.Healthy || rapid.Bool().Draw(t, "restarting"))
			m.Away = m.Away || (m.Closing && !m.Healthy)
		}
		all, _ = converge(t, all, limit)
		for i := range all {
			m := &all[i]
			m.Healthy, m.CaughtUp, m.Observer = true, true, m.Observer && !m.Voter
			m.Away, m.Dead, m.Leaving, m.Closing, m.Restarting = false, false, false, false, false
		}
		_, all = converge(t, all, limit)
		voters := slices.DeleteFunc(slices.Clone(all), func(m State) bool { return !m.Voter })
		want := largestSurvivingSet(all, limit)
		if want == 0 {
			want = TargetVoters(countEligible(all), limit)
		} else if !survives(voters) {
			t.Fatalf("the quorum depends on one zone: %+v", all)
		}
		if len(voters) != want {
			t.Fatalf("got %d voters, want %d: %+v", len(voters), want, all)
		}
		for _, leader := range voters {
			for i := range all {
				all[i].Leader = all[i].ID == leader.ID
			}
			if op, ok := Plan(all, limit); ok || !Stable(all, limit) {
				t.Fatalf("the membership is not stable, and the plan is %+v: %+v", op, all)
			}
		}
	})
}
