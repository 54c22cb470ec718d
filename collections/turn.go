package collections

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// turns gives the callers of a handle their places in the line of the collection, see [replica.NewTurn].
type turns struct {
	handle uint64        // random
	last   atomic.Uint64 // time of the latest turn

	// granted frees the lock that was granted to a caller who has given up. It is nil for other collections.
	granted func(ctx context.Context, token uint64)

	mu        sync.Mutex
	abandoned []uint64 // turns that the group may still have; a goroutine removes them while there are any
	overflow  bool     // there were more than maxAbandoned
}

// newTurn returns a place behind all callers that wait already.
func (c *collection) newTurn() uint64 {
	for {
		last := c.turns.last.Load()
		next := max(uint64(max(c.now(), 0)/1000), last+1)
		if c.turns.last.CompareAndSwap(last, next) {
			return replica.NewTurn(next, c.turns.handle)
		}
	}
}

// A caller that waits for another one's turn asks after askPause whether those before it are still there, by sending its
// command. Each handle answers with a command, see [replica.Ahead]; those that do not lose their places. Of several callers
// that wait the first one asks: each waits for askStep longer than the one before.
const (
	askPause = 500 * time.Millisecond
	askStep  = 20 * time.Millisecond
)

// await waits until a command that had no effect may have one, or must be sent to keep its place. It may have one when no
// other caller is before it in the line, or when those that are do not take their turn. busy is nil, or returns the group's
// time until which no command has an effect, zero if there is none.
func (c *collection) await(ctx context.Context, cmd *replica.Command, busy func(*machine) int64) error {
	var first uint64    // who is before the command
	var since time.Time // when that caller could have taken its turn
	for {
		committed := c.group.When().Committed()
		var until int64
		var ahead replica.Ahead
		c.see(func(m *machine) {
			if busy != nil {
				until = busy(m)
			}
			ahead = m.data.Before(cmd)
		})
		left := time.Duration(0)
		if until != 0 {
			left = time.Duration(until - c.now())
		}
		if left > 0 {
			first = 0
		} else {
			if ahead.First == 0 {
				return nil
			}
			if ahead.First != first {
				first, since = ahead.First, time.Now()
			}
			if left = time.Until(since.Add(askPause)); ahead.Deadline != 0 {
				left = time.Duration(ahead.Deadline - c.now())
			}
			left += time.Duration(ahead.Handles-1) * askStep
			if ahead.Answer != 0 {
				left = min(left, time.Duration(ahead.Answer-c.now()))
			}
			if left <= 0 {
				return nil
			}
		}
		wait, cancel := context.WithTimeout(ctx, left)
		_, err := committed.Changed(wait)
		cancel()
		if err != nil && wait.Err() == nil || ctx.Err() != nil {
			return err
		}
	}
}

// maxAbandoned limits the turns that wait for removal. If there are more, all callers of the handle leave the line, and
// those that still wait enter it again with their next command.
const maxAbandoned = 4096

// leave removes the turn of a caller that has given up from the line, in the background. It retries until the group
// responds: the other callers of the handle keep all its turns alive, so an abandoned one would block the line.
func (c *collection) leave(turn uint64) {
	t := &c.turns
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.abandoned) == maxAbandoned {
		t.overflow = true
		return
	}
	if t.abandoned = append(t.abandoned, turn); len(t.abandoned) == 1 {
		c.background(c.removeAbandoned)
	}
}

// removeAbandoned removes abandoned turns from the line until there are none, or the handle is closed.
func (c *collection) removeAbandoned() {
	t := &c.turns
	for more := true; more; {
		t.mu.Lock()
		batch, overflow := slices.Clone(t.abandoned), t.overflow
		t.overflow = false
		t.mu.Unlock()
		cmds := make([]replica.Command, len(batch))
		for i, turn := range batch {
			cmds[i].Turn = turn
		}
		if overflow {
			cmds = append(cmds, replica.Command{Turn: replica.NewTurn(0, t.handle)})
		}
		if !c.persist(c.life, func(ctx context.Context) error {
			// The group applies the commands of a node in order, so it has applied the callers' commands or never will.
			res, err := c.group.ExecuteMany(ctx, cmds...)
			if errors.Is(err, groups.ErrNotKnownYet) { // v0.2 has no line
				return nil
			}
			for i, a := range res.Values {
				if a.Token != 0 && a.Turn == cmds[i].Turn && t.granted != nil {
					t.granted(ctx, a.Token)
				}
			}
			return err
		}) {
			return
		}
		t.mu.Lock()
		if t.abandoned = t.abandoned[len(batch):]; t.overflow && len(t.abandoned) == 0 {
			t.abandoned = batch[:1] // another round removes the turns that did not fit
		}
		more = len(t.abandoned) > 0
		t.mu.Unlock()
	}
}

// pending returns the abandoned turns that the group may still have.
func (t *turns) pending() []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.abandoned)
}

// persist calls try with backoff until it succeeds. It returns false if ctx or the group ended first.
func (c *collection) persist(ctx context.Context, try func(context.Context) error) bool {
	backoff := backoff.Exponential(10*time.Millisecond, time.Second)
	for failures := 1; try(ctx) != nil; failures++ {
		if !c.pause(ctx, backoff.Delay(failures, rand.Float64())) {
			return false
		}
	}
	return true
}
