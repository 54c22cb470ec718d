package memory

import "slices"

// Sizes holds the sizes in bytes of the logs or caches that share a budget.
type Sizes struct {
	busy, idle           []int64
	busyBytes, idleBytes int64
}

// Add adds the size of a busy or an idle log or cache.
func (l *Sizes) Add(size int64, busy bool) {
	if busy {
		l.busy, l.busyBytes = append(l.busy, size), l.busyBytes+size
	} else {
		l.idle, l.idleBytes = append(l.idle, size), l.idleBytes+size
	}
}

func (l *Sizes) total() int64 { return l.busyBytes + l.idleBytes }

// Shares returns the limits for each busy one and for each idle one. The busy ones may use three quarters of the budget, and
// each class may use what the other leaves.
func (l *Sizes) Shares(budget, minimum int64) (busy, idle int64) {
	busy = fairShare(l.busy, budget-min(l.idleBytes, budget/idleDivisor))
	idle = fairShare(l.idle, max(budget-l.busyBytes, budget/idleDivisor))
	return max(busy, minimum), max(idle, minimum)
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
