package discovery

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Limits for probing the addresses of departed peers.
const (
	// maxFormerAddrs is the number of most recent addresses that are kept.
	maxFormerAddrs = 16
	// formerAddrTTL is how long an address is kept after the departure. It may be reassigned to another host later.
	formerAddrTTL = time.Hour
	// minFormerBackoff and maxFormerBackoff bound the delay between probes.
	minFormerBackoff = time.Second
	maxFormerBackoff = 20 * time.Second
)

// formerAddr is the last known address of a departed peer.
type formerAddr struct {
	peer  PeerID
	site  transport.Site
	until time.Time
}

// runFormerProbes probes the addresses of departed peers while this node has no neighbors.
//
// This covers a rolling restart while the only seed address is down. Without a key file, a restarted node has a new
// identity and knows no other node. Only the nodes that stayed up know its address, so they have to dial it.
func (d *Discovery) runFormerProbes() {
	events := d.bus.subscribe(d.loopCtx, 4*maxFormerAddrs)
	delays := backoff.Exponential(minFormerBackoff, maxFormerBackoff)
	var addrList []formerAddr
	tries := 0
	timer := time.NewTimer(minFormerBackoff)
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-events.wake:
			for e, ok := events.pop(); ok; e, ok = events.pop() {
				addrList = updateFormerAddrs(addrList, e, time.Now())
			}
			tries = 0
			timer.Reset(minFormerBackoff)
		case <-d.neighbors.networkChanged:
			timer.Reset(0)
		case now := <-timer.C:
			addrList = slices.DeleteFunc(addrList, func(f formerAddr) bool { return now.After(f.until) })
			if len(addrList) == 0 {
				continue // the next event restarts the timer
			}
			if d.neighbors.alone() {
				d.probeFormerAddrs(addrList)
				tries++
			}
			timer.Reset(delays.Delay(max(1, tries), rand.Float64()))
		}
	}
}

// updateFormerAddrs applies an event to the list of former addresses.
func updateFormerAddrs(addrList []formerAddr, e Event, now time.Time) []formerAddr {
	if e.Kind != Departed && e.Kind != Discovered {
		return addrList
	}
	// Ignore loopback addresses, because the registry finds processes on this host.
	site := slices.DeleteFunc(slices.Clone(e.Entry.Addr().Addrs), onLoopback)
	addrList = slices.DeleteFunc(addrList, func(f formerAddr) bool {
		return f.peer == e.Peer || slices.ContainsFunc(f.site, func(a string) bool { return slices.Contains(site, a) })
	})
	if e.Kind == Departed && len(site) > 0 {
		addrList = append(addrList, formerAddr{e.Peer, site, now.Add(formerAddrTTL)})
	}
	return addrList[max(0, len(addrList)-maxFormerAddrs):]
}

// probeFormerAddrs identifies the nodes that now listen at the addresses and adds them as contacts.
func (d *Discovery) probeFormerAddrs(addrList []formerAddr) {
	ctx, cancel := context.WithTimeout(d.loopCtx, dialTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for _, f := range addrList {
		wait.Go(func() {
			if p, err := d.host.Identify(ctx, f.site); err == nil {
				d.addConfirmed(PeerAddr{ID: p, Addrs: f.site})
			}
		})
	}
	wait.Wait()
}
