package member

import (
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/timeouts"
)

// Probes do not remove a crashed waiter while other commands keep canceling them. Each caller that leaves the wait queue does
// that, and so does each waiting caller whose handle has the same number as the crashed one. Replicas of all releases must apply
// commands alike, so the member of the blocked callers removes such a waiter. A waiter that is only slow reenters the wait queue
// with its next command, keeps its turn, and gets more time.
const (
	// blockedRounds is the number of probe intervals in which a waiter may block other callers before its first removal. Only
	// intervals with a rejected command count, so a loss of quorum does not.
	blockedRounds = 10
	// blockedRoundsGrowth multiplies the limit of a waiter at each removal, so that a slow transaction eventually commits.
	blockedRoundsGrowth = 4
	// maxBlockers limits the waiters whose rounds are counted. A further waiter replaces a random one.
	maxBlockers = 1024
)

// blockers counts the rounds of the waiters that block this node's callers and clients. It is safe for concurrent use.
type blockers struct {
	mu     sync.Mutex
	byTurn map[uint64]blocker
}

type blocker struct {
	rounds, limit int
	// counted is when rounds last increased.
	counted time.Time
}

// record counts a round for a turn, at most once per interval. It reports whether the turn has exceeded its limit.
func (b *blockers) record(turn uint64, interval time.Duration) (exceeded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	w, known := b.byTurn[turn]
	if !known {
		b.makeRoom()
		w.limit = blockedRounds
	} else if time.Since(w.counted) < interval {
		return false
	}
	w.rounds, w.counted = w.rounds+1, time.Now()
	exceeded = w.rounds > w.limit
	if exceeded {
		w.limit *= blockedRoundsGrowth
	}
	b.byTurn[turn] = w
	return exceeded
}

// makeRoom prepares the table for another turn. The caller must hold mu.
func (b *blockers) makeRoom() {
	if b.byTurn == nil {
		b.byTurn = make(map[uint64]blocker)
	}
	for turn := range b.byTurn {
		if len(b.byTurn) < maxBlockers {
			return
		}
		delete(b.byTurn, turn)
	}
}

// recordBlocker counts a round for the waiter that has caused the rejection of a command, if there is one. Beyond the waiter's
// limit, it removes the waiters of that handle that compete with the command, in the background. reply may be nil.
func (c *member) recordBlocker(cmd *replica.Command, reply *exchange.Reply) {
	if cmd.Turn == 0 || reply == nil || reply.Problem != replica.MustWait || reply.Replayed {
		return
	}
	rejected := *cmd // the copy keeps all other commands off the heap
	var key replica.Text
	if c.Kind.IsLock() {
		key = cmd.Do[0].Key
	}
	var first uint64
	c.inspect(func(m *stateMachine) {
		if !c.Kind.IsLock() || heldUntil(m, key) == 0 {
			first = m.data.WaitStatus(&rejected).First
		}
	})
	if first == 0 || replica.TurnAge(first, c.Now()).Abs() < probeDelay || c.IsTurnRunning(first) {
		return
	}
	exceeded := c.instance.blockers.record(first, probeDelay+timeouts.WaiterTurn.ForDisk(0, c.Delay().Sync))
	if !exceeded {
		return
	}
	var turns []uint64
	c.inspect(func(m *stateMachine) { turns = m.data.CompetingTurns(&rejected, first) })
	for _, turn := range turns {
		c.AbandonTurn(engine.QueuedTurn{Turn: turn, Key: key, KeepGrant: true})
	}
}
