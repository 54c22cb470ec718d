package local

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// pollInterval is how often a process is polled if the system does not report its exit.
const pollInterval = 250 * time.Millisecond

// Watchable reports whether AwaitExit can observe the process that wrote the entry. It returns false for this process,
// for a process in another PID namespace such as a container, and on systems that do not report process start times.
func (e Entry) Watchable() bool {
	return e.process.StartTime != "" && e.process.local() && e.process != thisProcess()
}

// PID returns the id of the process that wrote the entry.
func (e Entry) PID() int { return e.process.PID }

// Touched returns the time at which the node last wrote or touched its file.
func (e Entry) Touched() time.Time { return e.touched }

// SameProcess reports whether one process wrote both entries.
func (e Entry) SameProcess(o Entry) bool { return e.process == o.process }

// Exited reports whether the process that wrote the entry is known to have exited.
func (e Entry) Exited() bool { return e.process.exited() }

// AwaitExit waits until the process that wrote the entry has exited. It returns false if ctx is canceled first or the
// entry is not Watchable. If a process in another time namespace has reused the pid, it waits for that process.
func (e Entry) AwaitExit(ctx context.Context) bool {
	if !e.Watchable() {
		return false
	}
	e.process.await(ctx)
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !e.process.exited() {
		if !chans.Wait(ctx, tick.C) {
			return false
		}
	}
	return ctx.Err() == nil
}
