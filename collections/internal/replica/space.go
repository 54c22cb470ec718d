package replica

import "slices"

// DroppedResultReason explains a DroppedResult.
const DroppedResultReason = droppedResultText + " or the memory limit was reached"

const droppedResultText = "the job was completed, but its result was dropped because the disk was full"

// DroppedResult replaces the result of a job while the disk or the memory is full. Replicas store it like any result, so it needs no Format
// and must not change. It is JSON that all releases can show, and its leading space distinguishes it from canonical results.
const DroppedResult = ` "` + droppedResultText + `"`

// maxExemptResult is the size in bytes up to which a result is kept on a full disk. DroppedResult is within it.
const maxExemptResult = 128

func hasLargeResult(op Op) bool { return op.Act == Complete && len(op.Value) > maxExemptResult }

// DropResults replaces large results with DroppedResult if they are the only data that the command adds, and reports whether
// it did. It does not modify the previous c.Do.
func (c *Command) DropResults() bool {
	if !slices.ContainsFunc(c.Do, hasLargeResult) || slices.ContainsFunc(c.Do, func(op Op) bool { return op.Act.addsData() }) {
		return false
	}
	c.Do = slices.Clone(c.Do)
	for i, op := range c.Do {
		if hasLargeResult(op) {
			c.Do[i].Value = DroppedResult
		}
	}
	return true
}

// AddsData reports whether a command must be rejected while the disk or the memory is full.
func (c *Command) AddsData() bool {
	return slices.ContainsFunc(c.Do, func(op Op) bool { return op.Act.addsData() || hasLargeResult(op) })
}

// addsData reports whether an action may add a user's data to a collection. An action that is not listed here does. The
// listed actions remove data, consume it, or change settings.
func (a Action) addsData() bool {
	switch a {
	case Declare, Activate, Configure, SetQuota, SetCapacity, SetPolicy, SetTrace, RegisterSchedule, DeleteSource,
		Delete, DeleteRange, Clear, Remove, Swap, Truncate, PopMin, PopMax,
		Claim, Complete, Extend, Release, Retry, Fail, Detach, RetryFailed, PurgeFailed,
		Pause, PurgeJobs, PurgeCompleted, RetryJob, RetryDelayed, PauseSchedule, DeleteSchedule,
		SetRetention, AcquireCursor, CommitCursor, ReleaseCursor, SeekCursor, DeleteCursor,
		OpenWorkers, ClaimItems, SeekWorkers, DeleteWorkers, Trim, RewritePart, SetKeepUnread, NumberJobs, PinBatch, Peek,
		RenewEntries, ExtendEntry:
		return false
	default:
		return true
	}
}
