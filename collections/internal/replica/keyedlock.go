package replica

import "time"

// A keyed lock is a table with one row per held key and a separate wait queue per key. A command with a Turn runs the
// algorithm of waitqueue.go on the wait queue of its key, so busy keys do not affect each other. A key has a wait
// queue while it is held or has waiters.

// abandonedQueueTTL is how long the wait queue of a free key is kept. A live waiter acquires a free key well before
// then, so only the waiters of crashed nodes expire.
const abandonedQueueTTL = int64(10 * time.Minute)

// LeaveCommand returns the command that removes a turn from the wait queue. key selects the wait queue of a keyed lock
// and is empty for other kinds.
func LeaveCommand(turn uint64, key Text) Command {
	c := Command{Turn: turn}
	if key != "" {
		c.If = []Check{{Key: key}}
	}
	return c
}

// lockKey returns the key that a command on a keyed lock refers to.
func (c *Command) lockKey() string {
	switch {
	case len(c.Do) > 0:
		return string(c.Do[0].Key)
	case len(c.If) > 0:
		return string(c.If[0].Key)
	default:
		return ""
	}
}

// waitQueueFor returns the wait queue that applies to a command.
func (r *Replica) waitQueueFor(c *Command) waitQueue {
	if r.kind != KindKeyedLock {
		return r.waitQueue
	}
	e, _ := r.keyQueues.get(c.lockKey())
	return e.value
}

// executeInKeyTurn is executeInTurn for a keyed lock.
func (r *Replica) executeInKeyTurn(c *Command) Result {
	key := c.lockKey()
	e, _ := r.keyQueues.get(key)
	res := r.executeInTurn(c, &e.value)
	r.storeKeyQueue(key, e.value)
	return res
}

// storeKeyQueue stores the wait queue of a key, or removes it if the key is unused.
func (r *Replica) storeKeyQueue(key string, q waitQueue) {
	switch {
	case r.hasRow(Text(key)):
		r.keyQueues.set(key, q, 0)
		return // the waiters have nothing to do until the key is free
	case len(q.waiters) == 0:
		r.keyQueues.remove(key)
	default:
		r.keyQueues.set(key, waitQueue{waiters: q.waiters, owner: q.owner}, r.deadline(abandonedQueueTTL))
	}
	r.notify(key)
}

// keyFreed is called after the row of a key was removed.
func (r *Replica) keyFreed(key string) {
	e, _ := r.keyQueues.get(key)
	r.storeKeyQueue(key, e.value)
}
