package replica

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Update, Tx and Acquire retry a command until it succeeds. After a conflict, the next command carries a Turn, which
// puts its caller into the collection's wait queue. Commands with a Turn that depend on the same rows are executed in
// the order of their turns, so a caller does not starve because its node is far from the leader.
//
// For example, if A waits with turn 1 for a key, a command of B with turn 2 for that key fails with MustWait, even if it arrives before
// the retry of A. A command for another key is executed.
//
// Commands without a Turn bypass the wait queue. Callers therefore check the wait queue first, and join it if another
// caller is waiting for the same rows.

// waiter is a caller in the wait queue.
type waiter struct {
	// turn is the caller's Command.Turn.
	turn uint64
	// deps holds the key hashes of the rows that the caller's command depends on. Empty means all rows.
	deps []uint64
	// probedAt is the group's time, in Unix nanoseconds, at which a later caller probed this waiter. Zero means that no
	// probe is outstanding.
	probedAt int64
}

// waitQueue orders the callers that compete for the rows of a collection, or for one key of a keyed lock.
type waitQueue struct {
	// waiters is ordered by turn. Frozen copies may share the slice unless owner is the replica's waitersOwner.
	waiters   []waiter
	owner     *owner
	lastGrant lastGrant
}

// lastGrant is the latest grant to a caller with a Turn. Only a keyed lock stores it in snapshots. Another restored replica
// does not know it until the next grant.
type lastGrant struct{ turn, token uint64 }

// maxTokenFloor limits the token floor that a caller can request, so that a higher token always exists. Tokens are
// derived from the group's time and stay far below it.
const maxTokenFloor = 1 << 63

const (
	// maxWaiters limits the length of the wait queue. Further callers are not queued and retry periodically.
	maxWaiters = 4096
	// maxDeps limits the keys of a waiter. A waiter with more keys depends on all rows.
	maxDeps = 16
	// ProbeTimeout is how long a probed handle has to respond before its waiters are removed; see waitQueue.probe.
	ProbeTimeout = int64(400 * time.Millisecond)

	// handleBits is the number of low bits of a Turn that identify the caller's handle.
	handleBits = 12
)

// NewTurn returns the Turn of a caller that started waiting at micros, in Unix microseconds. handle is the
// number of its handle. The result is never zero. A Turn with micros zero is a wildcard that removes all callers of the
// handle from the wait queue.
func NewTurn(micros, handle uint64) uint64 { return micros<<handleBits | handle&(1<<handleBits-1) | 1 }

// TurnAge returns how long the caller with a Turn has waited at the group's time now, which is in Unix nanoseconds.
func TurnAge(turn uint64, now int64) time.Duration {
	return time.Duration(now) - time.Duration(turn>>handleBits)*time.Microsecond
}

// WaitsForGrant reports whether the command requests a lock, and joins the wait queue if the lock is not available.
func (c *Command) WaitsForGrant() bool { return c.Turn != 0 && c.StartsWith(Grant) && c.Do[0].waits() }

// TriesGrant reports whether the command requests a lock without joining the wait queue.
func (c *Command) TriesGrant() bool { return c.StartsWith(Grant) && !c.Do[0].waits() }

// GrantKey returns the key of the lock that the command requests. It is empty for other commands.
func (c *Command) GrantKey() Text {
	if !c.StartsWith(Grant) {
		return ""
	}
	return c.Do[0].Key
}

// Heartbeat returns a command that names the caller of c, and only cancels the probes of its wait queue: it removes the caller's
// Turn without the lowest bit, which no waiter has.
func (c *Command) Heartbeat() Command { return LeaveCommand(c.Turn&^1, c.GrantKey()) }

// covers reports whether turn equals other, or is the wildcard for the handle of other.
func covers(turn, other uint64) bool {
	return turn == other || (turn>>handleBits == 0 && sameHandle(turn, other))
}

func handleOf(turn uint64) uint64 { return turn & (1<<handleBits - 1) }

func sameHandle(a, b uint64) bool { return handleOf(a) == handleOf(b) }

// deps returns the rows that a command depends on; see waiter.deps.
func (c *Command) deps() []uint64 {
	if c.Since != 0 || len(c.If) > maxDeps {
		return nil
	}
	keys := make([]uint64, 0, len(c.If)+1)
	add := func(key Text) {
		h := fnv.New64a()
		h.Write([]byte(key))
		keys = append(keys, h.Sum64())
	}
	for i := range c.If {
		add(c.If[i].Key)
	}
	if len(c.Do) == 1 && c.Do[0].Act == Grant {
		add(c.Do[0].Key)
	}
	return keys
}

// precedes reports whether the waiter must go before a command with the given turn and dependencies.
func (w *waiter) precedes(turn uint64, deps []uint64) bool {
	if turn != 0 && w.turn >= turn {
		return false
	}
	return len(w.deps) == 0 || len(deps) == 0 || slices.ContainsFunc(w.deps, func(k uint64) bool { return slices.Contains(deps, k) })
}

// WaitStatus describes the waiters ahead of a command. Times are on the group's clock, in Unix nanoseconds.
type WaitStatus struct {
	// First is the turn of the first waiter ahead. Zero means that no waiter is ahead.
	First uint64
	// Waiters is the number of waiters ahead, and Handles is the number of their distinct handles.
	Waiters, Handles int
	// Deadline is the time from which another probe removes the first waiter. Zero means that it has not been probed.
	Deadline int64
	// ProbedAt is the time of the first waiter's outstanding probe, or zero.
	ProbedAt int64
	// Queued reports whether the caller is in the wait queue, and SameHandle whether a waiter ahead has its handle number.
	Queued, SameHandle bool
	// LastGrant is the token of the latest grant of a lock with waiters, or zero. A token is at least the time of its grant.
	LastGrant uint64

	// RespondAt is when the caller must send its command again to respond to a probe, so that its handle's waiters stay
	// in the queue. Zero means that no response is needed. Usually the first waiter has proceeded by then.
	RespondAt int64
}

// WaitStatus returns the waiters that must go before a command. A command without a Turn goes last.
func (r *Replica) WaitStatus(c *Command) (a WaitStatus) {
	q := r.waitQueueFor(c)
	waiters := q.waiters
	if len(waiters) == 0 {
		return a
	}
	deps := c.deps()
	var seen [1 << handleBits / 64]uint64 // a set of handles
	responded := c.Turn == 0              // set if no response is needed or another caller responds
	for i := range waiters {
		w := &waiters[i]
		if !responded && w.probedAt != 0 && sameHandle(w.turn, c.Turn) {
			responded = true
			if w.turn == c.Turn {
				a.RespondAt = w.probedAt + ProbeTimeout/2
			}
		}
		a.Queued = a.Queued || w.turn == c.Turn
		if !w.precedes(c.Turn, deps) {
			continue
		}
		a.SameHandle = a.SameHandle || sameHandle(w.turn, c.Turn)
		if a.First == 0 {
			a.First, a.ProbedAt = w.turn, w.probedAt
			if w.probedAt != 0 {
				a.Deadline = w.probedAt + ProbeTimeout
			}
		}
		a.Waiters++
		if h := handleOf(w.turn); seen[h/64]&(1<<(h%64)) == 0 {
			seen[h/64] |= 1 << (h % 64)
			a.Handles++
		}
	}
	a.LastGrant = q.lastGrant.token
	return a
}

// CompetingTurns returns the turns of the other waiters that depend on a command's rows, in order and grouped by handle number.
// It omits the later callers of the command's handle.
func (r *Replica) CompetingTurns(c *Command) (handles [][]uint64) {
	deps := c.deps()
	for _, w := range r.waitQueueFor(c).waiters {
		if (w.turn >= c.Turn && sameHandle(w.turn, c.Turn)) || !w.precedes(0, deps) {
			continue
		}
		if i := slices.IndexFunc(handles, func(h []uint64) bool { return sameHandle(h[0], w.turn) }); i >= 0 {
			handles[i] = append(handles[i], w.turn)
		} else {
			handles = append(handles, []uint64{w.turn})
		}
	}
	return handles
}

// executeInTurn executes a command with a Turn, unless another caller in q must go first.
func (r *Replica) executeInTurn(c *Command, q *waitQueue) Result {
	if r.waitersOwner == nil {
		r.waitersOwner = new(owner)
	}
	if q.owner != r.waitersOwner {
		q.waiters, q.owner = slices.Clone(q.waiters), r.waitersOwner
	}
	if len(c.Do) == 0 {
		r.removeWaiter(q, c.Turn)
		if covers(c.Turn, q.lastGrant.turn) {
			return Result{Token: q.lastGrant.token, Turn: q.lastGrant.turn}
		}
		return Result{}
	}
	deps, a := c.deps(), Result{Problem: MustWait}
	grant := len(c.Do) == 1 && c.Do[0].Act == Grant
	if locked := grant && r.hasRow(c.Do[0].Key); !locked && !q.probe(c.Turn, deps, r.applied.Time) {
		if grant && c.Do[0].tokenFloor() < maxTokenFloor {
			r.token = max(r.token, c.Do[0].tokenFloor())
		}
		a = r.execute(c)
	}
	if a.Token != 0 {
		q.lastGrant = lastGrant{c.Turn, a.Token}
	}
	switch {
	case a.Problem == None:
		r.removeWaiter(q, c.Turn)
	case a.Conflicted() && (!grant || c.Do[0].waits()):
		q.add(waiter{turn: c.Turn, deps: deps})
	}
	return a
}

func (r *Replica) hasRow(key Text) bool {
	_, ok := r.rows.has(string(key))
	return ok
}

// probe reports whether any waiter must go before a command, and probes all such waiters. A handle responds to a
// probe with any command of one of its waiters. If it does not respond within ProbeTimeout, its node has probably
// failed, and all of its waiters are removed. Any number of crashed callers therefore delays the others only once.
func (q *waitQueue) probe(turn uint64, deps []uint64, now int64) bool {
	var timedOut map[uint64]bool // handles that timed out
	blocked, probe := false, false
	for i := range q.waiters {
		w := &q.waiters[i]
		if !w.precedes(turn, deps) {
			continue
		}
		blocked, probe = true, probe || w.probedAt == 0
		if w.probedAt != 0 && now-w.probedAt >= ProbeTimeout {
			if timedOut == nil {
				timedOut = make(map[uint64]bool)
			}
			timedOut[handleOf(w.turn)] = true
		}
	}
	if !probe && timedOut == nil {
		return blocked
	}
	blocked = false
	q.waiters = slices.DeleteFunc(q.waiters, func(w waiter) bool { return timedOut[handleOf(w.turn)] })
	for i := range q.waiters {
		w := &q.waiters[i]
		if !w.precedes(turn, deps) {
			continue
		}
		blocked = true
		if w.probedAt == 0 {
			w.probedAt = now
		}
	}
	return blocked
}

// add adds a caller to the wait queue or updates its entry, and clears the outstanding probes of its handle.
func (q *waitQueue) add(w waiter) {
	i, found := slices.BinarySearchFunc(q.waiters, w.turn, func(o waiter, turn uint64) int { return cmp.Compare(o.turn, turn) })
	switch {
	case found:
		q.waiters[i] = w
	case len(q.waiters) < maxWaiters:
		q.waiters = slices.Insert(q.waiters, i, w)
	}
	for i := range q.waiters {
		if sameHandle(q.waiters[i].turn, w.turn) {
			q.waiters[i].probedAt = 0
		}
	}
}

// removeWaiter removes a caller from a wait queue. It clears all outstanding probes, because the next caller needs
// time to proceed.
func (r *Replica) removeWaiter(q *waitQueue, turn uint64) {
	q.waiters = slices.DeleteFunc(q.waiters, func(w waiter) bool { return covers(turn, w.turn) })
	if len(q.waiters) == 0 {
		q.waiters = nil
	}
	for i := range q.waiters {
		q.waiters[i].probedAt = 0
	}
	if i := slices.IndexFunc(q.waiters, func(w waiter) bool { return sameHandle(w.turn, turn) }); i >= 0 {
		r.notify(TurnEvent(q.waiters[i].turn))
	}
}

// TurnEvent returns the argument of Replica.Notify when a waiter may have become the first of its handle.
func TurnEvent(turn uint64) string { return dueKey(int64(turn), "turn") }

// waitQueueFields reads or writes a wait queue.
func waitQueueFields(c *wirefmt.Coder, waiters *[]waiter) {
	wirefmt.List(c, waiters, maxWaiters, 3, func(w *waiter, c *wirefmt.Coder) {
		wirefmt.Uint(c, &w.turn)
		timeField(c, &w.probedAt)
		wirefmt.List(c, &w.deps, maxDeps+1, 1, func(key *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, key) })
	})
	wirefmt.Ascending(c, *waiters, func(a, b waiter) int { return cmp.Compare(a.turn, b.turn) })
}

// fields reads or writes the wait queue of a key, with its latest grant.
func (q *waitQueue) fields(c *wirefmt.Coder) {
	waitQueueFields(c, &q.waiters)
	wirefmt.Uint(c, &q.lastGrant.turn)
	wirefmt.Uint(c, &q.lastGrant.token)
}
