package replica

import "testing"

// A position is valid in its own history, and in descendants that inherited the changes up to it.
func TestHistoryPositions(t *testing.T) {
	t.Parallel()
	first := NewHistory("first", nil)
	second := NewHistory("second", []Fork{{History: "first", Commands: 10}})
	lossy := NewHistory("lossy", []Fork{{History: "first", Commands: 10, Lossy: true}})
	third := NewHistory("third", []Fork{{History: "second", Commands: 20}, {History: "first", Commands: 10}})
	short := NewHistory("short", []Fork{{History: "second", Commands: 5}, {History: "first", Commands: 10}})
	old := New(KindTable) // version 2 replicas used the same format for positions and Command.Since
	old.Apply(LogPosition{Version: 1, Time: 1e18}, new(Command))
	for _, test := range []struct {
		what     string
		in       *History
		position uint64
		good     bool
	}{
		{"of the same history", first, first.Position(99), true},
		{"inherited from the parent", second, first.Position(10), true},
		{"not inherited from the parent", second, first.Position(11), false},
		{"of a descendant", first, second.Position(5), false},
		{"of a lossy parent", lossy, first.Position(5), false},
		{"inherited from the grandparent", third, first.Position(10), true},
		{"of the grandparent, not inherited by the parent", third, first.Position(11), false},
		{"inherited from a forked parent", third, second.Position(20), true},
		{"of the grandparent, inherited only by the parent", short, first.Position(6), false},
		{"of the grandparent, inherited twice", short, first.Position(5), true},
		{"of no history", first, NoPosition, false},
		{"without a mark", first, 7, true},
		{"of version 2", first, old.Since(7), false},
		{"before the history is known", nil, first.Position(7), true},
	} {
		if _, ok := test.in.version(test.position); ok != test.good {
			t.Errorf("position %s: valid = %v", test.what, ok)
		}
	}
	if v, _ := third.version(third.Position(12345)); v != 12345 {
		t.Errorf("the version of a position is %d", v)
	}
}

// All members agree on the history that first logged a command, even if they have since joined different histories.
func TestHistoryOf(t *testing.T) {
	t.Parallel()
	a, b, c := NewHistory("a", nil), NewHistory("b", []Fork{{History: "a", Commands: 10}}), NewHistory("c", []Fork{{History: "b", Commands: 5}, {History: "a", Commands: 10}})
	many := make([]Fork, maxForks)
	for i := range many {
		many[i] = Fork{History: "m", Commands: uint64(100 - i)}
	}
	for _, test := range []struct {
		in      *History
		version uint64
		want    uint64
	}{
		{a, 10, a.name}, {b, 10, a.name}, {b, 11, b.name}, {c, 5, a.name}, {c, 6, c.name}, {c, 11, c.name},
		{nil, 1, 0}, {NewHistory("z", many), 101, historyNumber("z")}, {NewHistory("z", many), 30, 0},
	} {
		if got := test.in.Of(test.version); got != test.want {
			t.Errorf("version %d: %x, want %x", test.version, got, test.want)
		}
	}
}

// A command with Since has no effect outside the history in which its caller read the state.
func TestSinceInAnotherHistory(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"read", "other"} {
		r, typ := newDeclared(KindList, 0)
		r.SetHistory(NewHistory(name, nil))
		cmd := NewCommand(typ, Op{Act: Insert, At: Last})
		cmd.Since, cmd.History = r.Since(r.Applied().Version), historyNumber("read")
		if res := r.Apply(LogPosition{Version: 2}, &cmd); (res.Problem == None) != (name == "read") {
			t.Errorf("in history %s: problem %d", name, res.Problem)
		}
	}
}
