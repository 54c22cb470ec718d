package replica

// A write for an item of a worker group is declined if its condition is false. Its source does not record it, so that a retry of the
// item can still succeed. Once the item is finished, however, the write must never take effect.
//
// For example, the handler of item 7 swaps a value from 1 to 2, but the value is 0. The item is completed, the value becomes 1, and an
// operator moves the group back to item 7. The source lacks offset 7, so the swap would now succeed.
//
// Stored logs therefore have commands from the worker that completed the item. They add offset 7 to a companion source, which has the
// same name and the history with all bits inverted. They then remove the time of that offset. dedupTable.resolve searches all sources
// with the name, and rejects an item as Forgotten if one of them has its offset without a time.

// companionSequence is the highest number of a companion source. It makes all offsets old enough to lose their times.
const companionSequence = 1<<53 - 1
