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

// Limits for probing the addresses of departed peers.
const (
	// maxFormerAddrs is the number of most recent addresses that are kept.
	formerMost = 16
	// formerAddrTTL is how long an address is kept after the departure. It may be reassigned to another host later.
	formerFor = time.Hour
	// minFormerBackoff and maxFormerBackoff bound the delay between probes.
	formerMin = time.Second
	formerMax = 20 * time.Second
)

// formerAddr is the last known address of a departed peer.
type former struct {
	peer  PeerID
	site  transport.Site
	until time.Time
}

// runFormerProbes probes the addresses of departed peers while this node has no neighbors.
//
// This covers a rolling restart while the only seed address is down. Without a key file, a restarted node has a new
// identity and knows no other node. Only the nodes that stayed up know its address, so they have to dial it.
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
				continue // the next event restarts the timer
			}
			if d.alone() {
				d.lookAtFormer(places)
				tries++
			}
			timer.Reset(pauses.Delay(max(1, tries), rand.Float64()))
		}
	}
}

// updateFormerAddrs applies an event to the list of former addresses.
func remember(places []former, e Event, now time.Time) []former {
	if e.Kind != Departed && e.Kind != Discovered || e.Reason == Removed {
		return places
	}
	// Ignore loopback addresses, because the registry finds processes on this host.
	site := slices.DeleteFunc(slices.Clone(e.Entry.Addr().Addrs), onLoopback)
	places = slices.DeleteFunc(places, func(f former) bool {
		return f.peer == e.Peer || slices.ContainsFunc(f.site, func(a string) bool { return slices.Contains(site, a) })
	})
	if e.Kind == Departed && len(site) > 0 {
		places = append(places, former{e.Peer, site, now.Add(formerFor)})
	}
	return places[max(0, len(places)-formerMost):]
}

// probeFormerAddrs identifies the nodes that now listen at the addresses and adds them as contacts.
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
