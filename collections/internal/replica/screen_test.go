package replica

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// dropsAfter reports whether a screen drops an operation of the loser after the winner's operations.
func dropsAfter(s *Screen, winner []Op, loser Op) bool {
	for _, op := range winner {
		s.Observe(new(NewCommand(0, op)))
	}
	return s.Filter(new(NewCommand(0, loser)))
}

func TestScreenAfterRecovery(t *testing.T) {
	on := func(act Action, key Text) Op { return Op{Act: act, Key: key} }
	span := func(from, to Text) Op { return Op{Act: DeleteRange, Key: from, To: to} }
	for name, c := range map[string]struct {
		kind          Kind
		winner, loser Op
		dropped       bool
	}{
		"the same key":               {KindTable, on(Put, "a"), on(Put, "a"), true},
		"another key":                {KindTable, on(Put, "a"), on(Delete, "b"), false},
		"a deleted key":              {KindTable, on(Delete, "a"), on(Put, "a"), true},
		"two additions":              {KindTable, on(Add, "a"), on(Add, "a"), false},
		"an addition to a new value": {KindTable, on(Put, "a"), on(Add, "a"), true},
		"a value over an addition":   {KindTable, on(Add, "a"), on(Put, "a"), true},
		"Clear after a write":        {KindTable, on(Put, "a"), on(Clear, ""), true},
		"Clear after an open":        {KindTable, SetQuotaOp(1), on(Clear, ""), false},
		"a key after Clear":          {KindTable, on(Clear, ""), on(Put, "a"), true},
		"a range with a new key":     {KindTable, on(Put, "b"), span("a", "c"), true},
		"a range below a new key":    {KindTable, on(Put, "c"), span("a", "c"), false},
		"an element after Clear":     {KindList, on(Clear, ""), ListOp(Insert, Last, "x"), false},
		"an element after deletion":  {KindList, ConfigureOp(true), ListOp(Insert, Last, "x"), true},
		"a smaller capacity":         {KindList, ListOp(Insert, Last, "x"), SetCapacityOp(1), true},
		"a deletion":                 {KindList, SetQuotaOp(1), ConfigureOp(true), true},
		"a completed job":            {KindQueue, CompleteOp(JobRef{Key: "a"}), on(Enqueue, "a"), true},
		"a range of priorities":      {KindQueue, on(Push, "z"), span("a", "c"), true},
		"a purge":                    {KindQueue, on(Push, "a"), PurgeJobsOp(JobReady), true},
		"the same schedule":          {KindQueue, on(SetSchedule, "a"), on(DeleteSchedule, "a"), true},
		"an equal schedule":          {KindQueue, on(SetSchedule, "a"), on(SetSchedule, "a"), false},
		"a schedule and a job":       {KindQueue, on(Push, "a"), on(DeleteSchedule, "a"), false},
		"an item":                    {KindLog, AppendOp("", ""), AppendOp("", ""), false},
		"a seek past new items":      {KindLog, AppendOp("", ""), SeekOp(SeekCursor, "a", 9, false), true},
		"a cursor in use":            {KindLog, on(AcquireCursor, "a"), on(DeleteCursor, "a"), true},
	} {
		if got := dropsAfter(&Screen{Kind: c.kind, AfterRecovery: true}, []Op{c.winner}, c.loser); got != c.dropped {
			t.Errorf("%s: dropped is %v", name, got)
		}
		if dropsAfter(&Screen{Kind: c.kind}, nil, c.loser) {
			t.Errorf("%s: dropped without a recovery", name)
		}
	}
}

// A replaced command changes nothing, and counts as failed.
func TestScreenDropsPositions(t *testing.T) {
	for _, op := range []Op{
		{Act: PopMin}, {Act: PopMax}, ClaimOp("worker", 1, 1), ListOp(Remove, 0, ""), ListOp(Replace, 0, ""), ListOp(Truncate, 0, ""), SwapOp(0, 1),
	} {
		c, r := NewCommand(0, op), New(KindList)
		r.Apply(LogPosition{Version: 1}, new(NewCommand(0, ListOp(Insert, 0, "x"))))
		(&Screen{unaligned: true}).Filter(&c)
		res := r.Apply(LogPosition{Version: 2}, &c)
		if r.Changed() != 1 || c.Effect(&res, false) != grouphistory.EffectFailed {
			t.Errorf("action %d has become %+v, with the result %+v", op.Act, c, res)
		}
	}
}

func TestScreenWithoutLog(t *testing.T) {
	s := Screen{Kind: KindTable, AfterRecovery: true}
	s.Observe(nil)
	for act, want := range map[Action]bool{Put: true, Add: true, DeleteRange: true, Clear: true, SetQuota: true, Insert: false, Append: false, Declare: false} {
		if got := dropsAfter(&s, nil, Op{Act: act, Key: "a"}); got != want {
			t.Errorf("action %d: dropped is %v", act, got)
		}
	}
}

func TestScreenKeepsOnlyNewDefinitions(t *testing.T) {
	s := Screen{Kind: KindTable, AfterRecovery: true, Definitions: "collection/"}
	for i, step := range []struct {
		key     Text
		was     *Text
		dropped bool
	}{
		{"collection/old", new(Text("active")), true},
		{"collection/new", nil, false},
		{"collection/new", new(Text("creating")), false},
		{"revoked/token", new(Text("")), false},
	} {
		c := Command{If: []Check{{step.key, step.was}}, Do: []Op{{Act: Put, Key: step.key}}}
		if got := s.Filter(&c); got != step.dropped {
			t.Errorf("step %d: dropped is %v", i, got)
		}
	}
}

// A write is dropped exactly if one of the winner's deleted ranges has its key.
func TestScreenRanges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := rapid.SampledFrom([]Text{"", "a", "b", "c", "d", "e", "f"})
		ranges := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Op {
			return Op{Act: DeleteRange, Key: key.Draw(t, "from"), To: key.Draw(t, "to")}
		}), 0, 5).Draw(t, "ranges")
		put := Op{Act: Put, Key: key.Draw(t, "key")}
		want := slices.ContainsFunc(ranges, func(r Op) bool { return r.Key <= put.Key && (r.To == "" || put.Key < r.To) })
		if got := dropsAfter(&Screen{Kind: KindTable, AfterRecovery: true}, ranges, put); got != want {
			t.Fatalf("dropped is %v", got)
		}
	})
}

// A dropped change of a setting counts as a dropped write, unless it only stores the options of a handle.
func TestScreenCountsSettings(t *testing.T) {
	for op, want := range map[Op]bool{
		SetRetentionOp(1, 1, true): true, SetKeepUnreadOp(true, true): true, SetPolicyOp(DefaultPolicy): true,
		SetRetentionOp(1, 1, false): false, SetKeepUnreadOp(true, false): false,
	} {
		s := Screen{Kind: KindLog, AfterRecovery: true}
		s.Observe(nil)
		write := new(NewCommand(0, op)).isWrite(false)
		if replaced := s.Filter(new(NewCommand(0, op))); !replaced || write != want {
			t.Errorf("%+v: replaced is %v, and write is %v", op, replaced, write)
		}
	}
}

func TestScreenKeepsEditsOfEqualLists(t *testing.T) {
	push, pop := NewCommand(0, ListOp(Insert, Last, "x")), NewCommand(0, ListOp(Remove, 0, ""))
	tx := push
	tx.Since = 1
	for name, c := range map[string]struct {
		winner, loser []Command
		dropped       bool
	}{
		"an idle winner":     {winner: []Command{NewCommand(0, DeclareOp(RowType{}, 0))}, loser: []Command{push}},
		"the winner's push":  {winner: []Command{push}, dropped: true},
		"the loser's pop":    {loser: []Command{pop}, dropped: true},
		"a dropped pop":      {winner: []Command{droppedCommand}, dropped: true},
		"the loser's Tx":     {loser: []Command{tx}, dropped: true},
		"a smaller capacity": {winner: []Command{NewCommand(0, ConfigureOp(false), SetCapacityOp(1))}, dropped: true},
	} {
		s := &Screen{Kind: KindList}
		for _, command := range c.winner {
			s.Observe(&command)
		}
		for _, command := range c.loser {
			s.Filter(&command)
		}
		if got := dropsAfter(s, nil, ListOp(Replace, 0, "y")); got != c.dropped {
			t.Errorf("%s: dropped is %v", name, got)
		}
	}
}

// For all triples of ranges, the screen protects exactly the keys in them. A range of the loser is dropped exactly if it has a
// key that the winner has written.
func TestScreenRangeBounds(t *testing.T) {
	keys := []Text{"", "a", "a\x00", "b"}
	var ranges []Op
	for _, from := range keys {
		for _, to := range keys {
			ranges = append(ranges, Op{Act: DeleteRange, Key: from, To: to})
		}
	}
	for _, key := range keys {
		put, n := Op{Act: Put, Key: key}, len(ranges)
		hasKey := func(r Op) bool { return r.Key <= key && (r.To == "" || key < r.To) }
		for i := range n * n * n {
			winner := []Op{ranges[i%n], ranges[i/n%n], ranges[i/n/n]}
			if got := dropsAfter(&Screen{Kind: KindTable, AfterRecovery: true}, winner, put); got != slices.ContainsFunc(winner, hasKey) {
				t.Fatalf("%q is dropped after %+v: %v", key, winner, got)
			}
		}
		for _, r := range ranges {
			if got := dropsAfter(&Screen{Kind: KindTable, AfterRecovery: true}, []Op{put}, r); got != hasKey(r) {
				t.Errorf("%+v is dropped after a write to %q: %v", r, key, got)
			}
		}
	}
}

// The job of a tick is protected like any other, although the tick is not a user's write.
func TestScreenProtectsJobsOfTicks(t *testing.T) {
	s := &Screen{Kind: KindQueue, AfterRecovery: true}
	s.Observe(new(NewCommand(0, TickOp("s", 1), Op{Act: Enqueue, Key: "a"})))
	if !dropsAfter(s, nil, Op{Act: Clear}) {
		t.Error("a Clear is not dropped")
	}
}

// Only a check that the definition itself is missing shows that the loser has created it.
func TestScreenIgnoresChecksOfOtherDefinitions(t *testing.T) {
	s := Screen{Kind: KindTable, AfterRecovery: true, Definitions: "collection/"}
	if replaced := s.Filter(&Command{If: []Check{{Key: "collection/new"}}, Do: []Op{{Act: Put, Key: "collection/old"}}}); !replaced {
		t.Error("the write is not dropped")
	}
}

// Without a recovery, the winner's log matters only while two lists may be equal.
func TestScreenObserves(t *testing.T) {
	for name, c := range map[string]struct {
		screen *Screen
		want   bool
	}{
		"a table":                  {&Screen{Kind: KindTable}, false},
		"a table after a recovery": {&Screen{Kind: KindTable, AfterRecovery: true}, true},
		"equal lists":              {&Screen{Kind: KindList}, true},
		"different lists":          {&Screen{Kind: KindList, unaligned: true}, false},
	} {
		if got := c.screen.Observes(); got != c.want {
			t.Errorf("%s: Observes is %v", name, got)
		}
	}
}
