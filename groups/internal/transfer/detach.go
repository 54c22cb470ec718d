package transfer

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// rejoinTimeout is how long a detached fetch waits for the engine to request its snapshot again.
const rejoinTimeout = 20 * time.Second

// detachedFetch is a fetch that continues although the engine has canceled it. A group removes an in-memory member
// after a short outage. The member then rejoins, and usually needs the same snapshot again.
type detachedFetch struct {
	fetch  chan *fetch // offers the fetch; closed once it is claimed or aborted
	cancel context.CancelFunc
}

// detach suppresses the events of the fetch, and aborts it unless it is claimed within rejoinTimeout.
func (f *fetch) detach() *detachedFetch {
	f.setID(0)
	ctx, cancel := context.WithTimeout(f.Snapshots.ctx, rejoinTimeout)
	d := &detachedFetch{fetch: make(chan *fetch), cancel: cancel}
	f.work.Go(func() {
		defer close(d.fetch)
		select {
		case d.fetch <- f:
		case <-ctx.Done():
			f.abort()
		}
	})
	return d
}

// claim returns the fetch if it has the given root and has not failed. Otherwise it aborts the fetch and returns nil.
// d may be nil.
func (d *detachedFetch) claim(root id.ID) *fetch {
	if d == nil {
		return nil
	}
	defer d.cancel()
	f := <-d.fetch
	if f != nil && (f.request.Root != root || f.latestEvent().Err != nil) {
		f.abort()
		return nil
	}
	return f
}

// notify sends an event of the fetch to the engine, unless the fetch is detached.
func (f *fetch) notify(ev Event) {
	f.eventMu.Lock()
	defer f.eventMu.Unlock()
	ev.ID, f.event = f.request.ID, ev
	if ev.ID != 0 {
		f.driver.Notify(ev)
	}
}

func (f *fetch) latestEvent() Event {
	f.eventMu.Lock()
	defer f.eventMu.Unlock()
	return f.event
}

// setID changes the ID under which the engine knows the fetch. Unless the ID is zero, it repeats the latest event.
func (f *fetch) setID(fetchID uint64) {
	f.eventMu.Lock()
	defer f.eventMu.Unlock()
	f.request.ID, f.event.ID = fetchID, fetchID
	if fetchID != 0 {
		f.driver.Notify(f.event)
	}
}
