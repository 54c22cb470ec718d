package genesis

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

func TestOutranks(t *testing.T) {
	recovered := Side{Forced: 1, Commands: 1, Branch: Branch{Reason: wire.Ordered, LastRecovery: 1}}
	unused := Side{Forced: 1, Branch: recovered.Branch}
	available := Side{Forced: 1, Commands: 1, Branch: Branch{Reason: wire.Availability}}
	old := Side{Commands: 100}
	with := func(s Side, standing wire.Standing) Side { s.Standing = standing; return s }
	compacted := func(s Side) Side { s.Compacted = true; return s }
	ahead, kept := wire.Standing{Ahead: true}, wire.Standing{Ahead: true, KeptQuorum: true}
	later := with(recovered, ahead)
	later.Branch.LastRecovery, later.ID = 2, ID{1}
	larger := later
	larger.Commands = 100
	for name, c := range map[string]struct{ winner, loser Side }{
		"old hosts without commands":             {recovered, with(old, wire.Standing{KeptQuorum: true})},
		"old hosts with commands":                {recovered, with(old, ahead)},
		"old hosts with a compacted log":         {recovered, compacted(with(old, ahead))},
		"the wrong side was recovered":           {with(old, kept), recovered},
		"only the wrong side cannot repropose":   {compacted(recovered), with(old, kept)},
		"an unused recovery would discard state": {compacted(with(old, ahead)), unused},
		"an earlier recovery is compacted":       {later, compacted(with(recovered, ahead))},
		"availability, no further commands":      {available, compacted(old)},
		"availability, no commands at all":       {old, Side{Forced: 1, Branch: available.Branch}},
		"availability, further commands":         {with(old, ahead), available},
		"the hosts of a recovery were replaced":  {later, with(recovered, ahead)},
		"an old host was recovered to merge":     {with(recovered, kept), larger},
		"with only a key":                        {old, Side{Key: recovered.Key}},
	} {
		if !c.winner.outranks(c.loser) || c.loser.outranks(c.winner) {
			t.Errorf("%s: %+v does not outrank %+v", name, c.winner, c.loser)
		}
	}
}

func TestExactlyOneSideWins(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		flag := func() bool { return rapid.Bool().Draw(t, "flag") }
		small := func() uint64 { return rapid.Uint64Range(0, 2).Draw(t, "number") }
		side := func(id byte) Side {
			return Side{
				Compacted: flag(), Forced: small(), Commands: small(), ID: ID{id},
				Branch:   Branch{Reason: []wire.Reason{0, wire.Ordered, wire.Availability}[small()], LastRecovery: clock.Time(small())},
				Standing: wire.Standing{Ahead: flag(), KeptQuorum: flag()},
			}
		}
		if a, b := side(1), side(2); a.outranks(b) == b.outranks(a) {
			t.Fatalf("%+v and %+v disagree", a, b)
		}
	})
}

func TestBranchOf(t *testing.T) {
	const second = clock.Time(1e9)
	fork := func(a wire.Ancestry, at clock.Time, reason wire.Reason, last uint64) wire.Ancestry {
		return a.Fork(ID{byte(at)}.CreatedAt(at*second), wire.Member{}, wire.Parent{Reason: reason, Last: last, Commands: last})
	}
	root, unrelated := wire.Ancestry{HistoryID: ID{100}}, wire.Ancestry{HistoryID: ID{101}}
	first := fork(root, 1, wire.Ordered, 10)
	proven := fork(first, 2, wire.Proven, 8)
	again, sibling := fork(proven, 3, wire.Ordered, 30), fork(first, 4, wire.Availability, 20)
	base := func(a wire.Ancestry, reason wire.Reason, last uint64) wire.Parent {
		return wire.Parent{HistoryID: a.HistoryID, Reason: reason, Last: last, Commands: last}
	}
	for name, c := range map[string]struct {
		a, other wire.Ancestry
		want     Branch
	}{
		"an ancestor":         {first, again, Branch{}},
		"a proven fork":       {proven, first, Branch{Base: base(first, wire.Proven, 8)}},
		"two recoveries":      {again, root, Branch{wire.Ordered, second, 3 * second, base(root, wire.Ordered, 8)}},
		"a common recovery":   {sibling, again, Branch{Reason: wire.Availability, Base: base(first, wire.Availability, 20)}},
		"unrelated histories": {first, unrelated, Branch{Reason: wire.Ordered, FirstRecovery: second, LastRecovery: second}},
	} {
		if got := BranchOf(&c.a, &c.other); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
