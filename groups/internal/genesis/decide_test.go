package genesis

import (
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A dimension lists the alternatives for one fact. Nil leaves the fact as it is.
type dimension []func(*Side)

// sides returns all combinations of the alternatives. There are too many facts to combine them all, so each test varies those that
// its rules read.
func sides(dimensions ...dimension) []Side {
	all := []Side{{Commands: 1, Writes: wire.HasWrites, Voters: 1, Led: true}}
	for _, alternatives := range dimensions {
		var next []Side
		for _, s := range all {
			for _, change := range alternatives {
				next = append(next, s)
				if change != nil {
					change(&next[len(next)-1])
				}
			}
		}
		all = next
	}
	return all
}

func withoutWrites(s *Side) { s.Writes, s.Commands = wire.NoWrites, 0 }
func recovered(s *Side)     { s.Recovered, s.Forced, s.Branch.Reason = true, 1, wire.Ordered }
func restored(s *Side)      { s.Seed = ID{9} }
func onDisk(s *Side)        { s.OnDisk = true }
func service(s *Side)       { s.OnDisk, s.Service = true, true }
func drained(s *Side)       { s.HadVoters = true }
func threeVoters(s *Side)   { s.Voters, s.HadVoters = 3, true }
func younger(s *Side)       { s.Born++ }
func busier(s *Side)        { s.Commands *= 100 }

var (
	unrelated = Relation{}
	forked    = Relation{SharesLog: true, Related: true}
)

// meeting holds both views of two histories.
type meeting struct {
	a, b   Side
	rel    Relation
	va, vb Verdict
}

func meet(a, b Side, rel Relation) meeting {
	a.ID, a.Announced, b.ID, b.Announced = ID{1}, a.Commands, ID{2}, b.Commands
	return meeting{a, b, rel, Decide(a, b, rel), Decide(b, a, rel)}
}

func (m *meeting) mirrored() meeting { return meeting{m.b, m.a, m.rel, m.vb, m.va} }

// violation returns a rule that the verdicts break for the history a, or an empty string.
func (m *meeting) violation() string {
	a, b, va, vb := &m.a, &m.b, &m.va, &m.vb
	ordered, ranked := a.Chosen || b.Chosen, a.Writes != 0 && b.Writes != 0
	byPolicy, byRecovery := a.WantsMerges && b.WantsMerges, m.rel.SharesLog && (a.Recovered || b.Recovered)
	mayHaveWrites, mayEnd := a.Writes != wire.NoWrites, va.Freezes || va.RequestsGrant || vb.Absorbs
	followsRestore := (a.Stranded && b.isRestored()) || (b.Stranded && a.isRestored())
	givesUpWrites := va.Freezes && mayHaveWrites && !ordered
	switch {
	case va.Conflict != vb.Conflict || va.Automatic != vb.Automatic || va.Keep != vb.Keep || va.Discards != vb.Discards:
		return "the verdicts differ"
	case va.Freezes && vb.Freezes:
		return "both merge into the other"
	case (va.Yields || va.Replaced) && (vb.Yields || vb.Replaced) && !ordered:
		return "both stop serving"
	case mayHaveWrites && mayEnd && !ordered && !byPolicy && !byRecovery:
		return "writes are at risk without an order, a recovery or a policy"
	case givesUpWrites && m.rel.Installations:
		return "an installation is merged without an order"
	case givesUpWrites && a.Compacted && a.KeepsCompacted && a.hasOwnCommands(*b):
		return "a compacted log is discarded without an order"
	case givesUpWrites && a.WroteSinceRecovery && !byPolicy && !m.rel.Screens:
		return "a recovery drops later writes"
	case va.Freezes && mayHaveWrites && !va.Withholds && !byPolicy && !m.rel.Screens:
		return "commands are applied again without a policy or a screen"
	case a.Chosen && !vb.Freezes:
		return "an order has no effect"
	case ranked && !followsRestore && !va.Conflict && !va.Freezes && !vb.Freezes:
		return "the histories neither merge nor report a conflict"
	case va.Freezes && !vb.Absorbs:
		return "the winner rejects the loser"
	case va.Replaced && a.Standing.KeptQuorum:
		return "a history that never lost its quorum stops serving"
	case va.Yields && !va.Conflict:
		return "a history yields without a conflict"
	case va.Yields && va.Keep == a.ID:
		return "the recommended history stops serving"
	case va.Yields && a.OnDisk && a.Voters > 1 && mayHaveWrites:
		return "a history on disk with several voters stops serving"
	}
	if va.Freezes {
		frozen := *a
		frozen.FrozeDiscards = va.Withholds
		if !Decide(frozen, *b, m.rel).RequestsGrant {
			return "the loser freezes, and then gives up"
		}
	}
	return ""
}

func (m *meeting) check(t *testing.T) {
	if rule := m.violation(); rule != "" {
		t.Fatalf("%s: %+v", rule, *m)
	}
	if other := m.mirrored(); other.violation() != "" {
		t.Fatalf("%s: %+v", other.violation(), other)
	}
}

func TestDecideMerges(t *testing.T) {
	t.Parallel()
	all := sides(
		dimension{nil, withoutWrites, func(s *Side) { s.Writes = 0 }},
		dimension{nil, func(s *Side) { s.Compacted = true }, func(s *Side) { s.Compacted, s.KeepsCompacted = true, true }},
		dimension{nil, func(s *Side) { s.WantsMerges = true }},
		dimension{nil, recovered, func(s *Side) { s.Forced, s.Branch.Reason = 1, wire.Availability }},
		dimension{
			nil,
			func(s *Side) { s.Standing.Ahead = s.Commands > 0 },
			func(s *Side) { s.Standing.Ahead, s.WroteSinceRecovery = s.Commands > 0, true },
			func(s *Side) { s.Standing = wire.Standing{Ahead: s.Commands > 0, KeptQuorum: true} },
		},
	)
	for _, rel := range []Relation{unrelated, forked, {SharesLog: true, Related: true, Screens: true}, {Installations: true, Screens: true}} {
		for _, a := range sidesWith(all, rel) {
			for _, b := range all {
				m := meet(a, b, rel)
				m.check(t)
			}
		}
	}
}

// sidesWith adds the facts that at most one of two histories needs to have.
func sidesWith(all []Side, rel Relation) (out []Side) {
	for _, s := range all {
		chosen, protected := s, s
		chosen.Chosen, protected.Service, protected.Protected = true, true, true
		out = append(out, s, chosen)
		if !rel.SharesLog && s.Writes != wire.NoWrites {
			out = append(out, protected)
		}
	}
	return out
}

func TestDecideConflicts(t *testing.T) {
	t.Parallel()
	all := sides(
		dimension{nil, busier, withoutWrites},
		dimension{nil, onDisk, service, func(s *Side) { s.Stranded = true }},
		dimension{nil, drained, threeVoters},
		dimension{nil, restored},
		dimension{nil, func(s *Side) { s.Recovered = true }},
		dimension{nil, younger},
		dimension{nil, func(s *Side) { s.Led = false }},
	)
	for _, rel := range []Relation{unrelated, forked} {
		for i, a := range all {
			for _, b := range all[i:] {
				if rel.Related && (a.Seed != b.Seed || a.Born != b.Born) {
					continue // both come from the common ancestor
				}
				m := meet(a, b, rel)
				m.check(t)
				for _, m := range [...]meeting{m, m.mirrored()} {
					if want, known := m.expectedAdvice(); m.va.Conflict && known && m.va.Keep != want {
						t.Fatalf("the advice should keep %x: %+v", want[0], m)
					}
				}
			}
		}
	}
}

// expectedAdvice returns the recommendation that the manual promises for unrelated histories, unless that is b.
func (m *meeting) expectedAdvice() (keep ID, known bool) {
	a, b := &m.a, &m.b
	sameMedium, sameRestore := a.OnDisk == b.OnDisk, a.Seed == b.Seed
	switch {
	case m.rel.Related || a.Writes == wire.NoWrites:
		return ID{}, false
	case b.Writes == wire.NoWrites:
		return a.ID, true
	case a.OnDisk && !b.OnDisk:
		return a.ID, a.Voters > 1 || a.Service
	case !sameMedium:
		return ID{}, false
	case !sameRestore:
		return a.ID, a.isRestored()
	case a.Recovered != b.Recovered:
		return a.ID, a.Recovered
	case a.OnDisk:
		return ID{}, true
	default:
		return a.ID, a.HadVoters && (!b.HadVoters || a.Born < b.Born)
	}
}

// A history commits commands before its next hello. Each side would prevail if it compared its own latest number.
func TestDecideComparesAnnouncedCommands(t *testing.T) {
	m := meet(sides()[0], sides()[0], unrelated)
	m.b.Commands += 10
	if v := Decide(m.b, m.a, m.rel); v != m.vb || !v.Yields {
		t.Errorf("the verdict has changed from %+v to %+v", m.vb, v)
	}
}

// Some facts are known to only one side, and only keep it from acting.
func TestDecideWaits(t *testing.T) {
	written, empty := sides()[0], sides(dimension{withoutWrites})[0]
	ordered := meet(written, sides(dimension{func(s *Side) { s.Chosen = true }})[0], unrelated)
	ordered.a.FrozeDiscards = true
	absorbs := func(v Verdict) bool { return v.Absorbs }
	for name, c := range map[string]struct {
		meeting
		change func(own, other *Side)
		acts   func(Verdict) bool
	}{
		"deleted data":             {meet(written, empty, unrelated), func(_, o *Side) { o.Deleted = true }, absorbs},
		"a service that replays":   {meet(written, empty, unrelated), func(s, _ *Side) { s.Service, s.Replaying = true, true }, absorbs},
		"a write before a freeze":  {ordered, func(s, _ *Side) { s.FrozeDiscards = false }, func(v Verdict) bool { return v.RequestsGrant }},
		"a rival that still joins": {ordered, func(_, o *Side) { o.Joining = true }, func(v Verdict) bool { return v.Yields }},
	} {
		c.b.Announced += 10
		before := c.acts(Decide(c.a, c.b, c.rel))
		c.change(&c.a, &c.b)
		if after := c.acts(Decide(c.a, c.b, c.rel)); !before || after {
			t.Errorf("%s: the history acts without that fact: %v, and with it: %v", name, before, after)
		}
	}
}
