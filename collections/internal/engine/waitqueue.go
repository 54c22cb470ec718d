package engine

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Turns issues the turns of a handle's callers, which order them in the collection's wait queue; see [replica.NewTurn].
type Turns struct {
	// Handle identifies the handle in its turns; see newHandleNumber.
	Handle uint64
	// last is the time of the latest turn, in Unix microseconds.
	last atomic.Uint64

	// ReleaseGrant releases a lock that was granted to a caller that has given up. It is nil for other kinds.
	ReleaseGrant func(ctx context.Context, key replica.Text, token uint64)

	// mu guards the following fields.
	mu sync.Mutex
	// abandoned holds the turns that may still be in the wait queue. A goroutine removes them while the slice is not
	// empty.
	abandoned []QueuedTurn
	// overflow holds the keys of the turns that did not fit into abandoned.
	overflow map[replica.Text]bool
}

var (
	firstHandleNumber = rand.Uint64()
	handleCount       atomic.Uint64
)

// newHandleNumber returns a value for Turns.Handle. A turn has room for 2,048 numbers, so two processes can choose the
// same one. A process repeats a number only after it has used all of them.
func newHandleNumber() uint64 {
	return firstHandleNumber + 2*handleCount.Add(1) // a turn ignores the lowest bit
}

// QueuedTurn is a turn in a wait queue.
type QueuedTurn struct {
	Turn uint64
	// Key selects the wait queue of a keyed lock. It is empty for other kinds.
	Key replica.Text
	// KeepGrant is set if a lock that was granted to the turn must not be released when the turn is abandoned.
	KeepGrant bool
}

// New returns a turn behind all callers that are already waiting. now is the group's time in Unix nanoseconds.
func (t *Turns) New(now int64) uint64 {
	for {
		last := t.last.Load()
		next := max(uint64(max(now, 0)/1000), last+1)
		if t.last.CompareAndSwap(last, next) {
			return replica.NewTurn(next, t.Handle)
		}
	}
}

// BeginTurn returns a new turn for a caller that runs a function of the user, which may take any time. The caller must
// call [Local.EndTurn].
func (c *Collection) BeginTurn() uint64 {
	turn := c.Turns.New(c.Backend.Now())
	c.Local.runningTurns.Store(turn, nil)
	return turn
}

// EndTurn records that the caller no longer uses a turn from BeginTurn.
func (i *Local) EndTurn(turn uint64) { i.runningTurns.Delete(turn) }

// IsTurnRunning reports whether a handle of this replica has begun a turn and not ended it, which proves that its caller has not crashed.
func (i *Local) IsTurnRunning(turn uint64) bool {
	_, ok := i.runningTurns.Load(turn)
	return ok
}

// maxAbandoned limits the number of turns that await removal. Beyond it, all callers of the handle are removed from the
// wait queue, and those that are still waiting reenter it with their next command.
const maxAbandoned = 4096

// AbandonTurn removes a turn from the wait queue in the background. It retries until the group responds, because the
// handle's other callers keep all of its turns alive, and an abandoned turn would block the wait queue.
func (c *Collection) AbandonTurn(turn QueuedTurn) { c.Turns.abandon(turn, &c.Lifetime, c.Backend) }

// abandon queues a turn for removal, and starts the goroutine that removes it unless that is running.
func (t *Turns) abandon(turn QueuedTurn, l *Lifetime, b Backend) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.abandoned) == maxAbandoned {
		if t.overflow == nil {
			t.overflow = make(map[replica.Text]bool)
		}
		t.overflow[turn.Key] = true
		return
	}
	t.abandoned = append(t.abandoned, turn)
	if len(t.abandoned) == 1 {
		l.TryGo(func() { t.removeAbandoned(l.Context, b) })
	}
}

// removeAbandoned removes abandoned turns from the wait queue until none is left or ctx is done.
func (t *Turns) removeAbandoned(ctx context.Context, b Backend) {
	for more := true; more; {
		t.mu.Lock()
		batch, overflow := slices.Clone(t.abandoned), t.overflow
		t.overflow = nil
		t.mu.Unlock()
		leaving := batch
		for _, key := range slices.Sorted(maps.Keys(overflow)) {
			leaving = append(leaving, QueuedTurn{Turn: replica.NewTurn(0, t.Handle), Key: key})
		}
		for chunk := range slices.Chunk(leaving, maxLeaveBatch) {
			if !Retry(ctx, b, func(ctx context.Context) error { return t.leaveWaitQueues(ctx, b, chunk) }) {
				return
			}
		}
		t.mu.Lock()
		t.abandoned = t.abandoned[len(batch):]
		if t.overflow != nil && len(t.abandoned) == 0 {
			t.abandoned = batch[:1] // another round removes the turns that did not fit
		}
		more = len(t.abandoned) > 0
		t.mu.Unlock()
	}
}

// maxLeaveBatch keeps the commands of leaveWaitQueues within the size limit of a call, even with the longest lock keys.
const maxLeaveBatch = 100

// leaveWaitQueues removes turns from their wait queues, and releases the locks that were granted to them.
func (t *Turns) leaveWaitQueues(ctx context.Context, b Backend, turns []QueuedTurn) error {
	cmds := make([]replica.Command, len(turns))
	for i, queued := range turns {
		cmds[i] = replica.LeaveCommand(queued.Turn, queued.Key)
	}
	// The group applies a node's commands in order, so the callers' commands are applied before these or never.
	results, err := b.ExecuteMany(ctx, cmds...)
	if errors.Is(err, groups.ErrUnsupportedByMember) { // the command type of v0.2 has no wait queue
		return nil
	}
	for i, a := range results {
		if a.Token != 0 && a.Turn == turns[i].Turn && !turns[i].KeepGrant && t.ReleaseGrant != nil {
			t.ReleaseGrant(ctx, turns[i].Key, a.Token)
		}
	}
	return err
}

// Pending returns the abandoned turns that may still be in the wait queue.
func (t *Turns) Pending() []QueuedTurn {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.abandoned)
}

// Retry calls try with backoff until it succeeds. It returns false if ctx is done or the group stops first.
func Retry(ctx context.Context, b Backend, try func(context.Context) error) bool {
	policy := backoff.Exponential(10*time.Millisecond, time.Second)
	for failures := 1; try(ctx) != nil; failures++ {
		if !b.Sleep(ctx, policy.Delay(failures, rand.Float64())) {
			return false
		}
	}
	return true
}
