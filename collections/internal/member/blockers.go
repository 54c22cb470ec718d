package member

import (
	"maps"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/timeouts"
)

// Probes do not remove a crashed waiter while other commands keep canceling them. Each caller that leaves the wait queue does
// that, and so does each waiting caller whose handle has the same number as the crashed one. Replicas of all releases must apply
// commands alike, so the member of the blocked callers removes such a waiter. A waiter that is alive reenters the wait queue with
// its next command, and keeps its turn.
const (
	// maxBlockedRounds is the number of probe intervals in which a waiter may block other callers. Only intervals with a rejected
	// command count, so a loss of quorum does not.
	maxBlockedRounds = 10
	// maxBlockers limits the waiters whose rounds are counted at the same time.
	maxBlockers = 256
)

// blockers counts the rounds of the waiters that block this node's callers and clients. It is safe for concurrent use.
type blockers struct {
	mu     sync.Mutex
	byTurn map[uint64]blocker
}

type blocker struct {
	rounds int
	// counted is when rounds last increased.
	counted time.Time
}

// record counts a round for a turn, at most once per interval. It reports whether that was the turn's last round.
func (b *blockers) record(turn uint64, interval time.Duration) (last bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	w, known := b.byTurn[turn]
	if !known && len(b.byTurn) == maxBlockers {
		maps.DeleteFunc(b.byTurn, func(_ uint64, w blocker) bool { return now.Sub(w.counted) > 4*interval })
	}
	switch {
	case !known && len(b.byTurn) == maxBlockers, now.Sub(w.counted) < interval:
		return false
	case w.rounds == maxBlockedRounds:
		delete(b.byTurn, turn)
		return true
	case b.byTurn == nil:
		b.byTurn = make(map[uint64]blocker)
	}
	b.byTurn[turn] = blocker{w.rounds + 1, now}
	return false
}

// recordBlocker records that the waiter with the turn first has caused the rejection of a command. After the waiter's last
// round, it removes all waiters of that handle in the background, as the timeout of a probe does.
func (c *replicaView) recordBlocker(first uint64, cmd *replica.Command) {
	if replica.TurnAge(first, c.Now()).Abs() < probeDelay || c.Turns.IsRunning(first) {
		return
	}
	last := c.instance.blockers.record(first, probeDelay+timeouts.WaiterTurn.ForDisk(0, c.Delay().Sync))
	if !last {
		return
	}
	handle := engine.QueuedTurn{Turn: replica.NewTurn(0, first), KeepGrant: true}
	if c.Kind.IsLock() {
		handle.Key = cmd.Do[0].Key
	}
	c.AbandonTurn(handle)
}
