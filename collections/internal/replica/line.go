package replica

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Update, Tx and Acquire retry a command until it succeeds. After a conflict, the next command carries a Turn, which
// puts its caller into the collection's wait queue. Commands with a Turn that depend on the same rows are executed in
// the order of their turns, so a caller does not starve because its node is far from the leader.
//
// Commands without a Turn bypass the wait queue. Callers therefore check the wait queue first, and join it if another
// caller is waiting for the same rows.

// waiter is a caller in the wait queue.
type waiter struct {
	// turn is the caller's Command.Turn.
	turn uint64
	// deps holds the key hashes of the rows that the caller's command depends on. Empty means all rows.
	wants []uint64
	// probedAt is the group's time, in Unix nanoseconds, at which a later caller probed this waiter. Zero means that no
	// probe is outstanding.
	asked int64
}

// lastGrant is the latest grant to a caller with a Turn. It is not stored in snapshots, so a restored replica does not
// know it until the next grant.
type granted struct{ turn, token uint64 }

// maxTokenFloor limits the token floor that a caller can request, so that a higher token always exists. Tokens are
// derived from the group's time and stay far below it.
const tokenMost = 1 << 63

const (
	// maxWaiters limits the length of the wait queue. Further callers are not queued and retry periodically.
	lineMost = 4096
	// maxDeps limits the keys of a waiter. A waiter with more keys depends on all rows.
	wantsMost = 16
	// probeTimeout is how long a probed handle has to respond before its waiters are removed; see probeWaiters.
	silence = int64(400 * time.Millisecond)

	// handleBits is the number of low bits of a Turn that identify the caller's handle.
	handleBits = 12
)

// NewTurn returns the Turn of a caller that started waiting at micros, in Unix microseconds. handle is the random
// number of its handle. The result is never zero. A Turn with micros zero is a wildcard that removes all callers of the
// handle from the wait queue.
func NewTurn(micros, handle uint64) uint64 { return micros<<handleBits | handle&(1<<handleBits-1) | 1 }

// covers reports whether turn equals other, or is the wildcard for the handle of other.
func covers(turn, other uint64) bool {
	return turn == other || turn>>handleBits == 0 && sameHandle(turn, other)
}

func handleOf(turn uint64) uint64 { return turn & (1<<handleBits - 1) }

func sameHandle(a, b uint64) bool { return handleOf(a) == handleOf(b) }

// deps returns the rows that a command depends on; see waiter.deps.
func (c *Command) wants() []uint64 {
	if c.Since != 0 || len(c.If) > wantsMost {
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
func (w *waiter) before(turn uint64, wants []uint64) bool {
	if turn != 0 && w.turn >= turn {
		return false
	}
	return len(w.wants) == 0 || len(wants) == 0 || slices.ContainsFunc(w.wants, func(k uint64) bool { return slices.Contains(wants, k) })
}

// WaitStatus describes the waiters ahead of a command. Times are on the group's clock, in Unix nanoseconds.
type Ahead struct {
	// First is the turn of the first waiter ahead. Zero means that no waiter is ahead.
	First uint64
	// Handles is the number of distinct handles among the waiters ahead.
	Handles int
	// Deadline is the time from which another probe removes the first waiter. Zero means that it has not been probed.
	Deadline int64

	// RespondAt is when the caller must send its command again to answer a probe, so that its handle's waiters stay in
	// the queue. Zero means that no response is needed. Usually the first waiter has proceeded by then.
	Answer int64
}

// WaitStatus returns the waiters that must go before a command. A command without a Turn goes last.
func (r *Replica) Before(c *Command) (a Ahead) {
	if len(r.line) == 0 {
		return a
	}
	wants := c.wants()
	var seen []uint64
	answers := c.Turn == 0 // set if no response is needed or another caller responds
	for i := range r.line {
		w := &r.line[i]
		if !answers && w.asked != 0 && sameHandle(w.turn, c.Turn) {
			if answers = true; w.turn == c.Turn {
				a.Answer = w.asked + silence/2
			}
		}
		if !w.before(c.Turn, wants) {
			continue
		}
		if a.First == 0 {
			a.First = w.turn
			if w.asked != 0 {
				a.Deadline = w.asked + silence
			}
		}
		if !slices.ContainsFunc(seen, func(turn uint64) bool { return sameHandle(turn, w.turn) }) {
			seen = append(seen, w.turn)
		}
	}
	a.Handles = len(seen)
	return a
}

// executeInTurn executes a command with a Turn, unless another caller must go first.
func (r *Replica) takeTurn(c *Command) Answer {
	if len(c.Do) == 0 {
		r.leave(c.Turn)
		if covers(c.Turn, r.granted.turn) {
			return Answer{Token: r.granted.token, Turn: r.granted.turn}
		}
		return Answer{}
	}
	wants, a := c.wants(), Answer{Problem: Waits}
	grant := len(c.Do) == 1 && c.Do[0].Act == Grant
	if taken := grant && r.taken(c.Do[0].Key); !taken && !r.heldUp(c.Turn, wants) {
		if grant && c.Do[0].tokenFloor() < tokenMost {
			r.token = max(r.token, c.Do[0].tokenFloor())
		}
		a = r.execute(c)
	}
	if a.Token != 0 {
		r.granted = granted{c.Turn, a.Token}
	}
	switch {
	case a.Problem == None:
		r.leave(c.Turn)
	case a.Lost() && (!grant || c.Do[0].waits()):
		r.enter(waiter{turn: c.Turn, wants: wants})
	}
	return a
}

func (r *Replica) taken(key Text) bool {
	_, taken := r.rows.has(string(key))
	return taken
}

// probeWaiters reports whether any waiter must go before a command, and probes all such waiters. A handle responds to a
// probe with any command of one of its waiters. If it does not respond within probeTimeout, its node has probably
// failed, and all of its waiters are removed. Any number of crashed callers therefore delays the others only once.
func (r *Replica) heldUp(turn uint64, wants []uint64) bool {
	var gone map[uint64]bool // handles that timed out
	held, ask := false, false
	for i := range r.line {
		w := &r.line[i]
		if !w.before(turn, wants) {
			continue
		}
		held, ask = true, ask || w.asked == 0
		if w.asked != 0 && r.at.Time-w.asked >= silence {
			if gone == nil {
				gone = make(map[uint64]bool)
			}
			gone[handleOf(w.turn)] = true
		}
	}
	if !ask && gone == nil {
		return held
	}
	held = false
	r.line = slices.DeleteFunc(slices.Clone(r.line), func(w waiter) bool { return gone[handleOf(w.turn)] })
	for i := range r.line {
		w := &r.line[i]
		if !w.before(turn, wants) {
			continue
		}
		if held = true; w.asked == 0 {
			w.asked = r.at.Time
		}
	}
	return held
}

// addWaiter adds a caller to the wait queue or updates its entry, and clears the outstanding probes of its handle.
func (r *Replica) enter(w waiter) {
	i, found := slices.BinarySearchFunc(r.line, w.turn, func(o waiter, turn uint64) int { return cmp.Compare(o.turn, turn) })
	line := slices.Clone(r.line) // snapshots share the slice
	switch {
	case found:
		line[i] = w
	case len(line) < lineMost:
		line = slices.Insert(line, i, w)
	}
	for i := range line {
		if sameHandle(line[i].turn, w.turn) {
			line[i].asked = 0
		}
	}
	r.line = line
}

// removeWaiter removes a caller from the wait queue. It clears all outstanding probes, because the next caller needs
// time to proceed.
func (r *Replica) leave(turn uint64) {
	if len(r.line) == 0 {
		return
	}
	r.line = slices.DeleteFunc(slices.Clone(r.line), func(w waiter) bool { return covers(turn, w.turn) })
	for i := range r.line {
		r.line[i].asked = 0
	}
}

// waitQueueFields reads or writes the wait queue.
func (r *Replica) lineFields(c *wirefmt.Cursor) {
	wirefmt.List(c, &r.line, lineMost, 3, func(w *waiter, c *wirefmt.Cursor) {
		wirefmt.Uint(c, &w.turn)
		moment(c, &w.asked)
		wirefmt.List(c, &w.wants, wantsMost+1, 1, func(key *uint64, c *wirefmt.Cursor) { wirefmt.Uint(c, key) })
	})
	wirefmt.Ascending(c, r.line, func(a, b waiter) int { return cmp.Compare(a.turn, b.turn) })
}
