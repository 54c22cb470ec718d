package discovery

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Limits of looking where peers were.
const (
	formerMost = 16        // places, the latest
	formerFor  = time.Hour // after the peer departed: an address may go to another machine
	formerMin  = time.Second
	formerMax  = 20 * time.Second // between attempts
)

// former is where a peer was that has departed.
type former struct {
	peer  PeerID
	site  transport.Site
	until time.Time
}

// runFormer looks where departed peers were, while this node is alone. The nodes of a service are restarted one after the
// other, without a key file each with another identity, and the one address that all were given may be down: then who
// comes back knows no other node, and only those that stayed know where it is.
func (d *Discovery) runFormer() {
	events := d.bus.subscribe(d.loopCtx, 4*formerMost)
	pauses := backoff.Exponential(formerMin, formerMax)
	var places []former
	tries := 0
	timer := time.NewTimer(formerMin)
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-events.wake:
			for e, ok := events.pop(); ok; e, ok = events.pop() {
				places = remember(places, e, time.Now())
			}
			tries = 0
			timer.Reset(formerMin)
		case now := <-timer.C:
			places = slices.DeleteFunc(places, func(f former) bool { return now.After(f.until) })
			if len(places) == 0 {
				continue // until the next event
			}
			if d.alone() {
				d.lookAtFormer(places)
				tries++
			}
			timer.Reset(pauses.Delay(max(1, tries), rand.Float64()))
		}
	}
}

// remember takes in what an event says of where peers were.
func remember(places []former, e Event, now time.Time) []former {
	if e.Kind != Departed && e.Kind != Discovered || e.Reason == Removed {
		return places
	}
	// Processes of this machine are found in the registry.
	site := slices.DeleteFunc(slices.Clone(e.Entry.Addr().Addrs), onLoopback)
	places = slices.DeleteFunc(places, func(f former) bool {
		return f.peer == e.Peer || slices.ContainsFunc(f.site, func(a string) bool { return slices.Contains(site, a) })
	})
	if e.Kind == Departed && len(site) > 0 {
		places = append(places, former{e.Peer, site, now.Add(formerFor)})
	}
	return places[max(0, len(places)-formerMost):]
}

// lookAtFormer asks who is at the places now.
func (d *Discovery) lookAtFormer(places []former) {
	ctx, cancel := context.WithTimeout(d.loopCtx, dialTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for _, f := range places {
		wait.Go(func() {
			if p, err := d.host.Identify(ctx, f.site); err == nil {
				d.confirmed(PeerAddr{ID: p, Addrs: f.site})
			}
		})
	}
	wait.Wait()
}
