package local

import (
	"context"
	"time"
)

// pollEvery is the time between looks at a process whose end the system does not report.
const pollEvery = 250 * time.Millisecond

// Watchable reports whether the end of the process that wrote the file can be seen from here. It cannot if the process
// runs in another process namespace, as in another container, on systems that do not say when a process was started,
// and for this process itself.
func (f Found) Watchable() bool {
	return f.process.Born != "" && f.process.local() && f.process != thisProcess()
}

// Gone reports whether the process that wrote the file is known to have ended.
func (f Found) Gone() bool { return f.process.gone() }

// Ended waits until the process that wrote the file has ended. It returns false if ctx ends first, or if the file is not
// Watchable. A process that has another one's number does not count as that one.
func (f Found) Ended(ctx context.Context) bool {
	if !f.Watchable() {
		return false
	}
	f.process.await(ctx)
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for !f.process.gone() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return false
		}
	}
	return ctx.Err() == nil
}
