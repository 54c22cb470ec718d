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
	// With several operations, Result.OK may describe any of them. A RetryJob sets only Result.Count.
	missedTarget := len(ops) == 1 && op.needsTarget() && !res.OK && res.Count == 0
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
	for len(ops) > 0 && ops[0].Act.has(prepares) {
		ops = ops[1:]
	}
	return ops
}

// isWrite reports whether the command is a user's write. lock is true if the collection is a lock.
func (c *Command) isWrite(lock bool) bool {
	ops := c.mainOps()
	return len(ops) > 0 && !ops[0].isBackground(lock)
}

// isBackground reports whether a command that starts with the operation is not a user's write. For some actions, that depends on
// the arguments.
func (o *Op) isBackground(lock bool) bool {
	switch o.Act {
	case SetRetention, SetKeepUnread:
		return o.TTL == 0 // without an override, it comes from the options of a handle
	case SetPolicy:
		return o.At != 0 // see Replica.KeepDeadLettersOp
	case Put, Edit:
		return lock // a renewal
	case CommitCursor:
		return new(o.plain()).offset() == 0 // a renewal
	case Release:
		return new(o.plain()).untried()
	default:
		return o.Act.has(background)
	}
}

// needsTarget reports whether the operation does nothing, and leaves its result empty, if its row, index or claim is missing.
// A Delete has no such target, because a missing row is what its caller wants.
func (o *Op) needsTarget() bool {
	if o.Act == Insert {
		index := new(o.plain()).index()
		return index != 0 && index != Last // every list has these two positions
	}
	return o.Act.has(needsTarget)
}
