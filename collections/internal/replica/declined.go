package replica

// A write for an item of a worker group is declined if its condition is false. Its source does not record it, so that a retry of the
// item can still succeed. Once the item is finished, however, the write must never take effect.
//
// For example, the handler of item 7 swaps a value from 1 to 2, but the value is 0. The item is completed, the value becomes 1, and an
// operator moves the group back to item 7. The source lacks offset 7, so the swap would now succeed.
//
// The worker that has completed the item therefore adds offset 7 to a companion source, which has the same name and the history with
// all bits inverted. It then removes the time of that offset. dedupTable.resolve searches all sources with the name, and rejects an item
// as Forgotten if one of them has its offset without a time. Replicas need no rule beyond those of Format5 for this.

// companionSequence is the highest number of a companion source. It makes all offsets old enough to lose their times.
const companionSequence = 1<<53 - 1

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
