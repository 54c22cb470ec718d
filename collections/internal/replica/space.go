package replica

import "slices"

// AddsData reports whether a command must be rejected while the disk is full.
func (c *Command) AddsData() bool {
	return slices.ContainsFunc(c.Do, func(op Op) bool { return op.Act.addsData() })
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
		OpenWorkers, ClaimItems, SeekWorkers, DeleteWorkers, Trim, RewritePart, SetKeepUnread:
		return false
	default:
		return true
	}
}
