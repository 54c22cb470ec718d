package replica

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// A caller of Update, Tx or Acquire sends a command until it has an effect. When another caller was faster, the next
// command has a Turn, and its caller a place in the line of the collection. Commands with a Turn that depend on the same
// rows take effect in the order of their turns, so no caller loses for ever because its node is further from the leader.
//
// Commands without a Turn pass the line by. So those callers look at the line first, and join it if it holds a caller who
// waits for the same rows.

// waiter is a caller in the line.
type waiter struct {
	turn  uint64   // see Command.Turn
	wants []uint64 // hashes of the keys of the rows that its commands depend on; none: all rows
	asked int64    // group's time at which a caller behind it asked whether it is still there; zero: none has since it was
}

// granted is the latest grant to a caller with a Turn. It is no part of the state: a copy that was restored does not know
// it until the next.
type granted struct{ turn, token uint64 }

// tokenMost bounds what a caller can ask tokens to be higher than, so that there is always a higher one. Tokens are made of
// the group's time and stay far below it.
const tokenMost = 1 << 63

const (
	lineMost  = 4096                          // callers in the line; further ones have no place, and try from time to time
	wantsMost = 16                            // keys of a waiter; with more it depends on all rows
	silence   = int64(400 * time.Millisecond) // a waiter that was asked so long ago loses its place, see heldUp

	handleBits = 12 // the lowest bits of a Turn, which all callers of a handle share
)

// NewTurn returns the Turn of a caller that began to wait at a time in microseconds since 1970. handle is a random number
// of its handle. The result is not zero. With time zero it stands for all callers of the handle, if they give up.
func NewTurn(micros, handle uint64) uint64 { return micros<<handleBits | handle&(1<<handleBits-1) | 1 }

// covers reports whether a Turn is another one, or stands for all callers of its handle.
func covers(turn, other uint64) bool {
	return turn == other || turn>>handleBits == 0 && sameHandle(turn, other)
}

func handleOf(turn uint64) uint64 { return turn & (1<<handleBits - 1) }

func sameHandle(a, b uint64) bool { return handleOf(a) == handleOf(b) }

// wants returns what a command depends on, see waiter.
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

// before reports whether a waiter is to have its turn before a command with a turn and these wants.
func (w *waiter) before(turn uint64, wants []uint64) bool {
	if turn != 0 && w.turn >= turn {
		return false
	}
	return len(w.wants) == 0 || len(wants) == 0 || slices.ContainsFunc(w.wants, func(k uint64) bool { return slices.Contains(wants, k) })
}

// Ahead is who is to have its turn before a command.
type Ahead struct {
	First    uint64 // turn of the first caller, zero if there is none
	Handles  int    // of how many handles such callers are
	Deadline int64  // group's time from which the first one loses its place if another caller asks; zero: none has yet

	// Answer is the group's time at which the caller of the command is to send it again, to keep its place and those of
	// its handle. Zero: it need not. Mostly the caller that was to have its turn has had it by then.
	Answer int64
}

// Before returns the callers in the line that are to have their turns before a command. Without a Turn, the command comes
// last.
func (r *Replica) Before(c *Command) (a Ahead) {
	if len(r.line) == 0 {
		return a
	}
	wants := c.wants()
	var seen []uint64
	answers := c.Turn == 0 // another caller does, or there is no place to keep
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

// takeTurn executes a command with a Turn, unless another caller is to have its turn before.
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
		if grant && c.Do[0].With < tokenMost {
			r.token = max(r.token, c.Do[0].With)
		}
		a = r.execute(c)
	}
	if a.Token != 0 {
		r.granted = granted{c.Turn, a.Token}
	}
	switch {
	case a.Problem == None:
		r.leave(c.Turn)
	case a.Lost() && !(grant && c.Do[0].At != 0):
		r.enter(waiter{turn: c.Turn, wants: wants})
	}
	return a
}

func (r *Replica) taken(key Text) bool {
	_, taken := r.rows.has(string(key))
	return taken
}

// heldUp reports whether waiters are to have their turns before a command, and asks all of them whether they are still
// there. A handle has to answer with any command of a waiter. If it has been silent for too long its callers lose their
// places, since its node is probably gone. So callers that have died delay the others only once, however many they are.
func (r *Replica) heldUp(turn uint64, wants []uint64) bool {
	var gone map[uint64]bool // handles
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

// enter gives a caller a place in the line, or notes that it and its handle are still there.
func (r *Replica) enter(w waiter) {
	i, found := slices.BinarySearchFunc(r.line, w.turn, func(o waiter, turn uint64) int { return cmp.Compare(o.turn, turn) })
	line := slices.Clone(r.line) // copies of the replica share it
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

// leave removes a caller from the line. The next one may need some time to take its turn.
func (r *Replica) leave(turn uint64) {
	if len(r.line) == 0 {
		return
	}
	r.line = slices.DeleteFunc(slices.Clone(r.line), func(w waiter) bool { return covers(turn, w.turn) })
	for i := range r.line {
		r.line[i].asked = 0
	}
}

// lineFields is the line.
func (r *Replica) lineFields(c *wirefmt.Cursor) {
	wirefmt.List(c, &r.line, lineMost, 3, func(w *waiter, c *wirefmt.Cursor) {
		wirefmt.Uint(c, &w.turn)
		moment(c, &w.asked)
		wirefmt.List(c, &w.wants, wantsMost+1, 1, func(key *uint64, c *wirefmt.Cursor) { wirefmt.Uint(c, key) })
	})
	wirefmt.Ascending(c, r.line, func(a, b waiter) int { return cmp.Compare(a.turn, b.turn) })
}
