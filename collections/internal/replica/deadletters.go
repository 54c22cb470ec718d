package replica

import (
	"math"
	"slices"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// A replica lets a unique Enqueue replace a dead letter, and drops the dead letters beyond a default limit. Stored commands depend
// on both, so writers prevent them with the functions of this file. Nothing here affects how a command is applied.

// These values of Policy.MaxFailed mean that no dead letter may be dropped. They are stored and must not change. Replicas take
// them for ordinary limits, which are not reached, because members reject further work long before.
const (
	// KeepFailedJobs is for queues. It fits the integers of all platforms and clients.
	KeepFailedJobs = math.MaxInt32
	// KeepFailedItems is for worker groups, whose limit is at most MaxOpen.
	KeepFailedItems = MaxOpen - 1
)

// QueuePolicy returns the policy of a queue, with the capacity as its MaxFailed if that limits the dead letters.
func (r *Replica) QueuePolicy() Policy {
	p := r.Queue().Policy()
	if p.MaxFailed == 0 {
		p.MaxFailed = r.schema.Capacity
	}
	return p
}

// KeepDeadLettersOp returns the operation that must precede a capacity, so that the capacity does not limit the dead letters. It
// returns false if the queue already has a capacity or a MaxFailed.
func (r *Replica) KeepDeadLettersOp() (Op, bool) {
	p := r.QueuePolicy()
	unlimited := p.MaxFailed == 0
	p.MaxFailed = KeepFailedJobs
	op := SetPolicyOp(p)
	op.At = 1 // see Op.isBackground
	return op, unlimited
}

// BlockingDeadLetters returns the number of dead letters of a queue that keeps them all, if they exceed its capacity. Such a
// queue accepts no further jobs. The result is zero for any other collection.
func (r *Replica) BlockingDeadLetters() int {
	q, ok := r.rows.(*Queue)
	if !ok || r.schema.Capacity == 0 || uint64(q.failed.Len()) <= r.schema.Capacity || q.Policy().MaxFailed != KeepFailedJobs {
		return 0
	}
	return q.failed.Len()
}

// BlockedByDeadLetters reports whether the group keeps all dead letters and has more than [DefaultMaxFailed]. Such a group
// delivers no items.
func (w *Workers) BlockedByDeadLetters() bool {
	return w.Queue().Policy().MaxFailed == KeepFailedItems && w.Queue().failed.Len() > DefaultMaxFailed
}

// DeclaresCapacity reports whether a command is a declaration with a capacity.
func (c *Command) DeclaresCapacity() bool { return c.StartsWith(Declare) && c.Do[0].At != 0 }

// AddsJobs reports whether a command pushes more jobs than it completes or deletes.
func (c *Command) AddsJobs() bool {
	n := 0
	for i := range c.Do {
		switch act := c.Do[i].Act; {
		case c.Do[i].To == TopPriority: // an import must be able to restore all dead letters of a blocked queue
		case act.Pushes():
			n++
		case act == Complete, act == Delete:
			n--
		}
	}
	return n > 0
}

// EmptyClaim returns a ClaimItems for the same group that neither admits nor claims an item.
func (o *Op) EmptyClaim() Op {
	empty := *o
	empty.Value = Text(wirefmt.Append(nil, new(ClaimRequest)))
	return empty
}

// IsUnique reports whether the operation is the Enqueue of a unique job.
func (o *Op) IsUnique() bool { return o.Act == Enqueue && o.At != 0 }

// UniqueKeys returns the keys under which a command would replace a dead letter with a unique job. It omits a key that an earlier
// operation of the command completes or enqueues.
func (c *Command) UniqueKeys() (keys []Text) {
	if !slices.ContainsFunc(c.Do, func(op Op) bool { return op.IsUnique() }) {
		return nil
	}
	written := make(map[Text]bool)
	for i := range c.Do {
		op := &c.Do[i]
		if op.IsUnique() && !written[op.Key] {
			keys = append(keys, op.Key)
		}
		written[op.Key] = written[op.Key] || op.Act.has(changesRow)
	}
	return keys
}
