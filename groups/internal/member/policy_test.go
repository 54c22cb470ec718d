package member

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"pgregory.net/rapid"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// defects: 17
func TestTargetVoters(t *testing.T) {
	t.Parallel()
	for n, want := range []int{0, 1, 2, 3, 3, 5, 5, 5, 5} {
		if got := TargetVoters(n, 5); got != want {
			t.Errorf("%d members: %d voters, want %d", n, got, want)
		}
	}
	for limit, want := range map[int]int{1: 1, 2: 2, 3: 3, 4: 3, 6: 5, 7: 7} {
		if got := TargetVoters(9, limit); got != want {
			t.Errorf("9 members, limit %d: %d voters, want %d", limit, got, want)
		}
	}
}

// parse parses a list of members. Each member is a letter, in upper case for a voter, followed by flags:
//
//	~  behind   ?  unhealthy   ^  away      !  dead      -  leaving
//	*  leader   o  observer    #  durable   x  closing   +  votes although it is volatile
func parse(t *testing.T, text string) (all []State) {
	for f := range strings.FieldsSeq(text) {
		s := State{ID: uint64(f[0] | 0x20), Voter: f[0] < 'a', Healthy: true, CaughtUp: true, Volatile: true}
		for _, c := range f[1:] {
			switch c {
			case '*':
				s.Leader = true
			case '?':
				s.Healthy = false
			case '^':
				s.Healthy, s.Away = false, true
			case '!':
				s.Healthy, s.Dead = false, true
			case '#':
				s.Durable, s.Volatile = true, false
			case 'x':
				s.Closing = true
			case '+':
				s.Volatile = false
			case '-':
				s.Leaving = true
			case '~':
				s.CaughtUp = false
			case 'o':
				s.Observer = true
			default:
				t.Fatalf("unknown flag %q in %q", c, text)
			}
		}
		all = append(all, s)
	}
	PreferDurable(all)
	return all
}

// TestPlan checks the planned change in common situations, with a limit of five voters.
func TestPlan(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ members, want string }{
		// Growing.
		{"A*", "none"},
		{"A* b", "promote b"},
		{"A* b~", "none"},
		{"A* b?", "none"},
		{"A* bo", "none"},
		{"A* B c", "promote c"},
		{"A* B C d", "none"},
		{"A* B C d e", "promote d"},
		{"A* B C D e", "promote e"},
		{"A* B C D E f g", "none"},
		{"A* B c d", "promote c"},
		// A new voter that fails immediately must not cause quorum loss: {A, B, C, d} would need three healthy voters.
		{"A* B C? d e", "none"},
		{"A* B C D? e f", "promote e"}, // three of five voters are healthy without e
		// Shrinking.
		{"A* B C D", "demote b"},
		{"A* B C D?", "demote d"},
		{"A* B? C D?", "none"},
		// Dead members are removed before they are replaced.
		{"A* B C! d", "remove c"},
		{"A* B C!", "remove c"},
		{"A* B!", "none"},
		{"A* B! C!", "none"},
		{"A* B C D! E!", "remove d"},
		{"A* B C? D! E!", "none"},
		{"A* B? C D! E", "remove d"},
		{"A* b!", "remove b"},
		{"A* B? c!", "none"},
		// A voter that is away is demoted only if there is a spare.
		{"A* B C^ d", "demote c"},
		{"A* B c^ d", "promote d"},
		{"A* B c^ D", "none"},
		{"A* B c D", "none"}, // c has returned and is the spare
		{"A* B C^", "none"},
		{"A* B C? d", "none"},
		{"A* B C^ d?", "none"},
		{"A* B C^ d~", "none"},
		{"A* B C^ do", "none"},
		{"A* B C^ d-", "remove d"},
		{"A* B? C^ d", "none"},
		{"A* B^ d", "none"},
		{"A* B C^ d e", "demote c"},
		{"A* B C D^ E^ f", "demote d"},
		{"A* B C d^ E^ f", "promote f"},
		{"A* B C F d^ E^", "none"},
		// A closing voter passes its vote to a spare if there is one, and keeps the vote otherwise.
		{"A*# B# C#x d#", "promote d"},
		{"A*# B# C#x D#", "demote c"},
		{"A*# B# C#x d# e#", "promote d"},
		{"A*# B# C#x D# e#", "promote e"},
		{"A*# B# C#x D# E#", "none"},
		{"A*# B# C#x D# E# f# g#", "promote f"},
		{"A*# B# C#x D# E# F# g#", "demote c"},
		{"A*# B# C#x D+", "demote d"},
		{"A*# B# C#x D#?", "demote c"},
		{"A*#x B# C# D#", "none"}, // the leader first transfers leadership, to a spare if necessary
		{"A*#x b#", "promote b"},
		{"A*#x B#x C#x d#", "promote d"},
		{"A*# B# C#x", "none"},
		{"A*# B# C#x d#~", "none"},
		{"A*# B# C#x d#x", "none"},
		{"A*# B# C#x d", "none"},
		{"A*# B#x", "none"},
		{"A*# B#x C#x D# E# f#", "promote f"},
		{"A*# B#x C#x D# E# F#", "demote b"},
		{"A*# b#x C#x D# E# F#", "none"},
		// A volatile spare does not replace a durable voter.
		{"A*# B# C^# d", "none"},
		{"A*# B# C^# d e#", "demote c"},
		{"A*# B# c^# d e#", "promote e"},
		{"A* B C^ d#", "demote c"},
		// If there are durable members, volatile members are demoted and not promoted.
		{"A*# b", "none"},
		{"A*# B# C# d e", "none"},
		{"A*# B# C# D E", "demote d"},
		{"A*# B# C# E", "demote e"},
		{"A*# B", "demote b"},
		{"A*# b#", "promote b"},
		{"A* b#", "promote b"},
		{"A* B C d#", "promote d"},
		{"A* B C d#~", "none"}, // the durable member has not caught up
		{"A* B C d e#~", "promote d"},
		{"A* B#", "none"}, // the leader first transfers leadership
		{"A B*#", "demote a"},
		{"A*# b c#o", "none"},
		{"A* b c#o", "promote b"}, // a durable observer does not count
		{"A*-# b", "promote b"},   // a durable member that is leaving does not count
		// Volatile members keep their votes until a majority of the durable members is healthy.
		{"A*# B#^ C", "none"},
		{"A*# B#^ C D", "demote c"},
		{"A*# B#^ C D E", "none"},
		{"A*# B# C#^ D E", "demote d"},
		// A volatile member that is configured to vote is promoted.
		{"A*# b+", "promote b"},
		{"A*# B# C+", "none"},
		{"A*# B# C# d+ e+", "promote d"},
		{"A*# B# C# d+ e", "none"},
		// A learner that is away does not count toward an odd number of voters.
		{"A* B C d e^", "none"},
		{"A* B C D e^", "demote b"},
		{"A* B c^", "none"},
		// A healthy voter that is leaving is replaced before it is removed.
		{"A* B C- d", "promote d"},
		{"A* B C- D", "remove c"},
		{"A* B C-", "remove c"},
		{"A* B-", "remove b"},
		{"A* b-", "remove b"},
		{"A* B-?", "none"},
		{"A* B? C-", "none"}, // without C, only one of two voters would be healthy
		{"A* B? C- d", "none"},
		// A leader that is leaving does not remove itself. It promotes a possible successor.
		{"A*- B C", "none"},
		{"A*- b c", "promote b"},
		{"A*-", "none"},
		{"A*- B- C", "remove b"},
	} {
		got := "none"
		if op, ok := Plan(parse(t, x.members), 5); ok {
			got = fmt.Sprintf("%s %c", map[OpKind]string{Promote: "promote", Demote: "demote", Remove: "remove"}[op.Kind], rune(op.Member.ID))
		}
		if got != x.want {
			t.Errorf("%s: %s, want %s", x.members, got, x.want)
		}
	}
}

// drawStates draws members with one leader.
func drawStates(t *rapid.T) (all []State) {
	n := rapid.IntRange(1, 9).Draw(t, "members")
	leader := rapid.IntRange(0, n-1).Draw(t, "leader")
	for i := range n {
		s := State{
			ID: uint64(i + 1), Leader: i == leader,
			Voter: rapid.Bool().Draw(t, "voter"), Observer: rapid.IntRange(0, 5).Draw(t, "observer") == 0,
			Healthy: rapid.IntRange(0, 3).Draw(t, "healthy") > 0, CaughtUp: rapid.IntRange(0, 3).Draw(t, "caught up") > 0,
			Leaving: rapid.IntRange(0, 4).Draw(t, "leaving") == 0, Dead: rapid.IntRange(0, 4).Draw(t, "dead") == 0,
			Durable: rapid.Bool().Draw(t, "durable"),
		}
		s.Volatile = !s.Durable && rapid.IntRange(0, 4).Draw(t, "volatile") > 0
		s.Away = !s.Healthy && rapid.Bool().Draw(t, "away")
		if s.Leader {
			s.Voter, s.Healthy, s.CaughtUp, s.Dead, s.Away = true, true, true, false, false
		}
		if s.Dead {
			s.Healthy = false
		}
		if s.Observer && !s.Leader {
			s.Voter = false
		}
		all = append(all, s)
	}
	return all
}

func count(all []State) (voters, healthy int) {
	for _, m := range all {
		if m.Voter {
			voters++
			if m.Healthy || m.Leader {
				healthy++
			}
		}
	}
	return voters, healthy
}

// applyOp returns the members after op, and fails the test if op is invalid.
func applyOp(t *rapid.T, all []State, op Op) (out []State) {
	found := false
	for _, m := range all {
		if m.ID != op.Member.ID {
			out = append(out, m)
			continue
		}
		found = true
		switch op.Kind {
		case Promote:
			if m.Voter || m.Observer || !m.Healthy || !m.CaughtUp || m.Leaving || m.Dead {
				t.Fatalf("%+v is promoted", m)
			}
			m.Voter = true
		case Demote:
			if !m.Voter || m.Leader {
				t.Fatalf("%+v is demoted", m)
			}
			m.Voter = false
		case Remove:
			if m.Leader || !m.Leaving && !m.Dead {
				t.Fatalf("%+v is removed", m)
			}
			continue
		}
		out = append(out, m)
	}
	if !found {
		t.Fatalf("%+v refers to an unknown member", op)
	}
	return out
}

// transferLeadership makes another voter the leader if the current leader should not vote, as the engine does.
func transferLeadership(all, seen []State) bool {
	leader := slices.IndexFunc(seen, func(m State) bool { return m.Leader })
	next := slices.IndexFunc(seen, func(m State) bool { return m.Voter && m.Healthy && !m.Observer && !m.Leader })
	if !seen[leader].Observer || next < 0 {
		return false
	}
	all[leader].Leader, all[next].Leader = false, true
	return true
}

// Every planned change has a healthy quorum before and after it, and the sequence of changes terminates. If all live
// members are healthy, it ends with the target number of voters and without dead or leaving members.
func TestPlanIsSafeAndTerminates(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		all := drawStates(t)
		limit := rapid.IntRange(1, 7).Draw(t, "max voters")
		allHealthy := true
		for _, m := range all {
			if !m.Leader && !m.Dead && (!m.Healthy || !m.CaughtUp) || m.Leaving && m.Leader || m.Observer && m.Voter {
				allHealthy = false
			}
		}
		_, first := count(all)
		voters, _ := count(all)
		steps := 3 * len(all)
		seen := all
		for step := 0; ; step++ {
			seen = slices.Clone(all)
			PreferDurable(seen)
			op, ok := Plan(seen, limit)
			if !ok && transferLeadership(all, seen) {
				continue
			}
			if !ok {
				break
			}
			if step > steps {
				t.Fatalf("plan does not terminate: %+v", all)
			}
			before, healthy := count(all)
			if healthy <= before/2 {
				t.Fatalf("%+v with %d of %d voters healthy", op, healthy, before)
			}
			all = applyOp(t, all, op)
			if after, healthy := count(all); after == 0 || healthy <= after/2 {
				t.Fatalf("%+v leaves %d of %d voters healthy", op, healthy, after)
			}
		}
		if !allHealthy || first <= voters/2 {
			return
		}
		got, _ := count(all)
		for _, m := range all {
			if m.Dead || m.Leaving {
				t.Fatalf("%+v was not removed: %+v", m, all)
			}
		}
		if want := TargetVoters(countEligible(seen), limit); got != want {
			t.Fatalf("%d voters, want %d: %+v", got, want, seen)
		}
		if !Stable(seen, limit) {
			t.Fatalf("no change is planned, but the membership is not stable: %+v", seen)
		}
	})
}

// A group survives the loss of its leader only if the other healthy voters form a quorum.
func TestHasQuorumWithoutLeader(t *testing.T) {
	t.Parallel()
	for members, want := range map[string]bool{
		"A* B C": true, "A* B C?": false, "A* B": false, "A*": false, "A* B c": false, "A* B C D E?": true, "A* B C D? E?": false,
	} {
		if got := HasQuorumWithoutLeader(parse(t, members)); got != want {
			t.Errorf("%s: %v, want %v", members, got, want)
		}
	}
}

// A voter that fails right after its promotion does not cause quorum loss, except if all other voters were healthy.
func TestQuorumSurvivesFailureOfNewVoter(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		all := drawStates(t)
		op, ok := Plan(all, 7)
		if !ok || op.Kind != Promote {
			return
		}
		voters, healthy := count(all)
		if healthy < voters && healthy <= (voters+1)/2 {
			t.Fatalf("%+v is promoted with %d of %d voters healthy", op, healthy, voters)
		}
	})
}

// The successor is a healthy voter that is not departing. Willing voters come first, and then the longest log.
func TestSuccessor(t *testing.T) {
	t.Parallel()
	leader := State{ID: 1, Voter: true, Leader: true, Healthy: true, Willing: true, Match: 99}
	voter := func(id, match uint64, change func(*State)) State {
		s := State{ID: id, Voter: true, Healthy: true, Willing: true, Match: match}
		if change != nil {
			change(&s)
		}
		return s
	}
	reluctant := func(s *State) { s.Willing = false }
	for name, x := range map[string]struct {
		others  []State
		want    uint64
		willing bool
	}{
		"alone":              {},
		"longest log":        {[]State{voter(2, 5, nil), voter(3, 7, nil), voter(4, 6, nil)}, 3, true},
		"equal logs":         {[]State{voter(3, 5, nil), voter(2, 5, nil)}, 2, true},
		"one willing voter":  {[]State{voter(2, 9, reluctant), voter(3, 5, nil), voter(4, 8, reluctant)}, 3, true},
		"no willing voter":   {[]State{voter(2, 5, reluctant), voter(3, 7, reluctant)}, 3, false},
		"leaving voter":      {[]State{voter(2, 9, func(s *State) { s.Leaving = true }), voter(3, 5, nil)}, 3, true},
		"unhealthy voter":    {[]State{voter(2, 9, func(s *State) { s.Healthy = false }), voter(3, 5, nil)}, 3, true},
		"learner":            {[]State{voter(2, 9, func(s *State) { s.Voter = false }), voter(3, 5, nil)}, 3, true},
		"unresponsive voter": {[]State{voter(2, 0, nil)}, 0, false},
	} {
		if got, willing := Successor(append([]State{leader}, x.others...)); got != x.want || willing != x.willing {
			t.Errorf("%s: %d, willing %v; want %d, %v", name, got, willing, x.want, x.willing)
		}
	}
}

// A silent voter is demoted during a departure only if that helps the remaining members to a quorum.
func TestSilentVoterDuringDeparture(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"A* B C? d":        false,
		"A* B- C?":         true,
		"A* B- C? d":       true,
		"A#* B#x C#? d#":   true,
		"A#* B#x C#? d+":   false,
		"A#* B#x C+? d#":   true,
		"A#* B#x C+?":      false, // A and C are a quorum once C responds again.
		"A#* B#x C+? D E?": true,
	} {
		all := parse(t, text)
		for i := range all {
			all[i].Silent = !all[i].Healthy
		}
		op, ok := Plan(all, 5)
		if got := ok && op.Kind == Demote && op.Member.ID == 'c'; got != want {
			t.Errorf("%s: demotes C: %v, want %v", text, got, want)
		}
	}
}
