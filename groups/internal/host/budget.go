package host

import (
	"slices"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

const (
	// logBudget is the number of bytes that the logs of one store share.
	logBudget = 128 << 20
	// minLogShare is the size in bytes that each log may have regardless of the budget.
	minLogShare = 1 << 20
)

// logBudgetFor returns the budget for a store. It shrinks as the disk fills, so that the space goes to the states of the
// groups instead.
func logBudgetFor(space logstore.Space) int64 {
	if space.Size == 0 {
		return logBudget
	}
	return min(logBudget, max(space.Free-space.Reserve, 0)/2)
}

// logSizes holds the sizes in bytes of the logs that share a budget.
type logSizes struct {
	busy, idle           []int64
	busyBytes, idleBytes int64
}

func (l *logSizes) add(size int64, busy bool) {
	if busy {
		l.busy, l.busyBytes = append(l.busy, size), l.busyBytes+size
	} else {
		l.idle, l.idleBytes = append(l.idle, size), l.idleBytes+size
	}
}

// shares returns the limits for each busy log and for each idle log. The busy logs may use three quarters of the budget, and
// each class may use what the other leaves.
func (l *logSizes) shares(budget int64) (busy, idle int64) {
	busy = fairShare(l.busy, budget-min(l.idleBytes, budget/4))
	idle = fairShare(l.idle, max(budget-l.busyBytes, budget/4))
	return max(busy, minLogShare), max(idle, minLogShare)
}

// fairShare returns the highest limit with which the sizes fit into budget. If they already fit, the limit lets the largest
// grow by the rest of the budget. It sorts sizes.
func fairShare(sizes []int64, budget int64) int64 {
	slices.Sort(sizes)
	for i, size := range sizes {
		share := budget / int64(len(sizes)-i)
		if size > share || i == len(sizes)-1 {
			return share
		}
		budget -= size
	}
	return budget
}
