package locks

import (
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// An HTTP client waits in a series of polls, each of which is a call of AcquireLease. A poll leaves its turn in the wait queue, and
// the next poll continues with the time of that turn; see clientopt.Place.

// keptTurnTimeout is how long a turn stays in the wait queue for the next poll. If that poll never comes, the turn blocks a free key
// for this long. A later poll reenters the queue at the same position.
const keptTurnTimeout = time.Second

// resumeTurn returns the handle's turn with the time of a previous turn, and whether that previous turn is valid. Otherwise it
// returns a new turn.
func (l *lock) resumeTurn(previous uint64) (turn uint64, resumed bool) {
	// A turn without a time stands for all callers of a handle, and a turn from the future would let later callers pass.
	startedAt := -replica.TurnAge(previous, 0)
	if startedAt == 0 || int64(startedAt) > l.Backend.Now() {
		return l.Turns.New(l.Backend.Now()), false
	}
	return replica.NewTurn(uint64(startedAt.Microseconds()), l.Turns.Handle), true
}

// keepTurn leaves the turn of a call that has returned in the wait queue for keptTurnTimeout.
func (l *lock) keepTurn(call engine.QueuedTurn) {
	l.countTurn(call, 1)
	l.Lifetime.TryGo(func() {
		l.Backend.Sleep(l.Lifetime.Context, keptTurnTimeout)
		l.countTurn(call, -1)
		l.abandonUnusedTurn(call)
	})
}

// abandonUnusedTurn removes a turn from the wait queue, unless another poll of its caller uses it.
func (l *lock) abandonUnusedTurn(call engine.QueuedTurn) {
	l.leaseMu.Lock()
	used := l.activeTurns[call] > 0
	l.leaseMu.Unlock()
	if !used {
		l.AbandonTurn(call)
	}
}
