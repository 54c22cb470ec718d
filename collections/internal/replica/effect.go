package replica

import "github.com/mosaik-go/mosaik/internal/bridge/grouphistory"

// Effect classifies a command that was applied with a result. lock is true if the collection is a lock. The effect is not
// part of the replicated state.
func (c *Command) Effect(res *Result, lock bool) grouphistory.Effect {
	if c.isDropped() {
		return grouphistory.EffectFailed
	}
	if !c.isWrite(lock) {
		return grouphistory.EffectNoWrite
	}
	ops := c.mainOps()
	op := &ops[0]
	repeated := res.Problem == Duplicate || res.Problem == ResultDropped || (res.Replayed && res.Problem == None)
	// With several operations, Result.OK may describe any of them.
	missedTarget := len(ops) == 1 && op.needsTarget() && !res.OK
	notGranted := op.Act == Grant && res.Token == 0
	switch {
	case repeated:
		return grouphistory.EffectNoWrite
	case res.Problem != None, missedTarget, notGranted:
		return grouphistory.EffectFailed
	default:
		return grouphistory.EffectWrite
	}
}

// mainOps returns the operations without those that only accompany them.
func (c *Command) mainOps() []Op {
	ops := c.Do
	for len(ops) > 0 && ops[0].Act.prepares() {
		ops = ops[1:]
	}
	return ops
}

// isWrite reports whether the command is a user's write. lock is true if the collection is a lock.
func (c *Command) isWrite(lock bool) bool {
	ops := c.mainOps()
	return len(ops) > 0 && !ops[0].isBackground(lock)
}

// prepares reports whether an action only accompanies the operations that follow it.
func (a Action) prepares() bool {
	switch a {
	case Declare, Activate, SetTrace, CheckAdds, NumberJobs, PinBatch, Peek:
		return true
	default:
		return false
	}
}

// isBackground reports whether a command that starts with the operation is not a user's write: it manages a lease, runs a
// schedule, cleans up, or stores the options of a handle.
func (o *Op) isBackground(lock bool) bool {
	switch o.Act {
	case Claim, ClaimItems, Extend, Detach, AcquireCursor, ReleaseCursor, RenewEntries, ExtendEntry,
		RegisterSchedule, Tick, TickSchedule, RewritePart,
		Configure, SetQuota, SetCapacity, OpenWorkers:
		return true
	case SetRetention, SetKeepUnread:
		return o.TTL == 0 // without an override, it comes from the options of a handle
	case Put, Edit:
		return lock // a renewal
	case CommitCursor:
		return new(o.plain()).offset() == 0 // a renewal
	case Release:
		return new(o.plain()).untried()
	default:
		return false
	}
}

// needsTarget reports whether the operation does nothing, and leaves Result.OK unset, if its row, index or claim is missing.
// A Delete has no such target, because a missing row is what its caller wants.
func (o *Op) needsTarget() bool {
	switch o.Act {
	case Replace, Remove, Swap, PopMin, PopMax, SetPriority, SetValue, Retry, RetryJob, Complete, Release, Fail:
		return true
	case Insert:
		index := new(o.plain()).index()
		return index != 0 && index != Last
	default:
		return false
	}
}
