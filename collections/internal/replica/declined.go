package replica

// A write for an item is declined if its condition is false. Its source does not record it, so a rewind could apply it. The worker
// that has completed the item therefore adds the offset to a companion source, which has the same name and the inverted history.
// Once the companion has the offset without a time, dedupTable.resolve rejects the item as Forgotten. This needs only Format5.

// companionSequence is the highest number of a companion source. It makes all offsets old enough to lose their times.
const companionSequence = 1<<53 - 1

// DeclineCommands returns the commands that make a target reject the write with o, whose item must be finished. The first creates the
// companion, the second adds the offset, and the third removes its time and then fails. That time differs from the item's time, so
// the item is never mistaken for a duplicate.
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
