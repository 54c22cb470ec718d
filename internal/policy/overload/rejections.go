// Package overload keeps queues productive while calls with deadlines arrive faster than they are served. A plain FIFO
// queue then starts every call just before its deadline, so that no call succeeds.
//
// The tests with whole groups and random loads are in e2e/scenarios/overloadtest.
package overload

import (
	"sync"
	"time"
)

// reportPeriod is how long the status reports an overload after the last rejection.
const reportPeriod = time.Minute

// Rejections counts rejected calls for a note with status.CodeOverloaded. The zero value is ready for use, and it is safe
// for concurrent use.
type Rejections struct {
	mu    sync.Mutex // guards the following fields
	count int
	last  time.Time
}

// Add counts a rejected call.
func (r *Rejections) Add() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > reportPeriod {
		r.count = 0
	}
	r.count++
	r.last = time.Now()
}

// Recent returns the number of calls that were rejected during the current overload, or zero after a minute without any.
func (r *Rejections) Recent() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.last) > reportPeriod {
		return 0
	}
	return r.count
}
