package replica

import "testing"

// Every second item is declined, and the first item stays unfinished.
func TestDeclineCommands(t *testing.T) {
	r := New(KindTable)
	item := func(offset uint64) *Identity {
		return &Identity{Mode: BySource, Name: "s", Sequence: offset, Item: &ItemMark{History: 7, Time: int64(offset) * 1000, Finished: []Range{{2, offset + 2}}}}
	}
	want := func(offset uint64, want string) {
		t.Helper()
		if res, _ := r.Recorded(item(offset)); verdict(res) != want {
			t.Fatalf("item %d is %s, want %s", offset, verdict(res), want)
		}
	}
	for offset := uint64(2); offset < 2*MaxGaps+100; offset += 2 {
		for _, cmd := range DeclineCommands(item(offset)) {
			want(offset, "applied") // a crash leaves no false duplicate
			cmd.Format = cmd.storedFormat()
			r.Apply(LogPosition{r.Applied().Version + 1, 1}, &cmd)
		}
		want(offset, "forgotten")
	}
	want(1, "applied")
	want(2, "forgotten")
	if n := r.dedup.entryCount(); n > 100 || r.format != Format5 {
		t.Errorf("the replica has %d entries and format %d", n, r.format)
	}
}

// DeclineCommands returns the commands that make a target reject the write with o, whose item must be finished. The first creates the
// companion, the second adds the offset, and the third removes its time by reporting the offset as finished. The third has
// contradictory checks, so it is not recorded itself. The time differs from the item's time, so the item is never mistaken for a duplicate.
func DeclineCommands(o *Identity) []Command {
	finished := []Range{{o.Sequence, o.Sequence}}
	for _, r := range o.Item.Finished { // limits the gaps; sourceInfo.latest does not cover later items yet
		if r.First < o.Sequence && len(finished) < MaxFinished {
			finished = append(finished, Range{r.First, min(r.Last, o.Sequence)})
		}
	}
	command := func(sequence uint64, finished []Range, checks ...Check) Command {
		mark := &ItemMark{History: ^o.Item.History, Time: o.Item.Time + 1, Finished: finished}
		return Command{If: checks, Identity: &Identity{Mode: BySource, Name: o.Name, Sequence: sequence, Item: mark}}
	}
	return []Command{command(companionSequence, nil), command(o.Sequence, nil), command(0, finished, Check{}, Check{Value: new(Text)})}
}
