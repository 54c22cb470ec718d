package replica

import "testing"

// A position is good in its own history, and in those that continue it with the same changes up to there.
func TestHistoryPositions(t *testing.T) {
	t.Parallel()
	first := NewHistory("first", nil)
	second := NewHistory("second", []Fork{{History: "first", Commands: 10}})
	lossy := NewHistory("lossy", []Fork{{History: "first", Commands: 10, Lossy: true}})
	third := NewHistory("third", []Fork{{History: "second", Commands: 20}, {History: "first", Commands: 10}})
	short := NewHistory("short", []Fork{{History: "second", Commands: 5}, {History: "first", Commands: 10}})
	old := New(KindTable) // a program with version 2 of the replica gave out the same for positions and conditions
	old.Apply(LogPosition{Version: 1, Time: 1e18}, new(Command))
	for _, test := range []struct {
		what     string
		in       *History
		position uint64
		good     bool
	}{
		{"its own", first, first.Position(99), true},
		{"of a part that was taken over", second, first.Position(10), true},
		{"of a part that was not", second, first.Position(11), false},
		{"of the later history", first, second.Position(5), false},
		{"of a history that was left with losses", lossy, first.Position(5), false},
		{"two histories ago", third, first.Position(10), true},
		{"two histories ago, not taken over then", third, first.Position(11), false},
		{"one history ago", third, second.Position(20), true},
		{"two histories ago, not taken over later", short, first.Position(6), false},
		{"two histories ago, taken over twice", short, first.Position(5), true},
		{"none", first, NoPosition, false},
		{"a plain version", first, 7, true},
		{"of version 2", first, old.Since(7), false},
		{"before the history is known", nil, first.Position(7), true},
	} {
		if _, ok := test.in.version(test.position); ok != test.good {
			t.Errorf("a position %s: %v", test.what, ok)
		}
	}
	if v, _ := third.version(third.Position(12345)); v != 12345 {
		t.Errorf("the version of a position is %d", v)
	}
}

// All members say of a command in which history it was put into the log, though they have joined different ones since.
func TestHistoryOfCommands(t *testing.T) {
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

// A command with a condition on changes has no effect in another history than the one in which they were read.
func TestSinceInAnotherHistory(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"read", "other"} {
		r, typ := declared(KindList, 0)
		r.SetHistory(NewHistory(name, nil))
		cmd := NewCommand(typ, Op{Act: Insert, At: Last})
		cmd.Since, cmd.History = r.Since(r.Applied().Version), historyNumber("read")
		if a := r.Apply(LogPosition{Version: 2}, &cmd); (a.Problem == None) != (name == "read") {
			t.Errorf("in history %s: problem %d", name, a.Problem)
		}
	}
}
