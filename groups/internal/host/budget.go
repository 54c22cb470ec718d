package host

import (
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
