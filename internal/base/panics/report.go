package panics

import (
	"cmp"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Log logs the panic and its stack as an error. A nil logger stands for [slog.Default].
func (p *Panic) Log(log *slog.Logger, msg string, attrs ...any) {
	cmp.Or(log, slog.Default()).Error(msg, append(attrs, "panic", fmt.Sprint(p.Value), "stack", string(p.Stack))...)
}

// reportInterval is the minimum time between two records of a Reporter.
const reportInterval = time.Minute

// Reporter logs the panics of code that is called repeatedly. The zero value is ready, and safe for concurrent use.
type Reporter struct {
	mu      sync.Mutex
	next    time.Time // earliest time of the next record
	pending int       // number of panics since the previous record
}

// Report logs p unless it has logged a panic within the last minute. Each record counts the panics since the previous one.
func (r *Reporter) Report(log *slog.Logger, msg string, p *Panic) {
	if count := r.add(time.Now()); count > 0 {
		p.Log(log, msg, "count", count)
	}
}

// add counts a panic. It returns the count for a record, or zero if no record is due.
func (r *Reporter) add(now time.Time) (count int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending++
	if now.Before(r.next) {
		return 0
	}
	r.next = now.Add(reportInterval)
	count, r.pending = r.pending, 0
	return count
}
