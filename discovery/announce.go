package discovery

import (
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
)

// Changes to the local entry are rate limited to a burst of announceBurst, then one per announceRefill. Receivers allow
// slightly more, so they never hold back the updates of a correct node.
const (
	announceBurst  = contentBurst - 2
	announceRefill = (contentRefill + 100) * time.Millisecond
)

// runAnnounce gossips changes to the local entry and sends periodic heartbeats.
func (d *Discovery) runAnnounce() {
	limiter := rate.NewLimiter(rate.Every(announceRefill), announceBurst)
	timer := time.NewTimer(d.nextHeartbeatDelay())
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-timer.C:
			d.sendHeartbeat()
			timer.Reset(d.nextHeartbeatDelay())
		case <-d.host.AddrsChanged():
			d.updateAddrs()
		case <-d.local.changed:
			if limiter.Wait(d.loopCtx) != nil {
				return
			}
			d.neighbors.broadcast(d.store.local(), PeerID{}) // intermediate versions are skipped
		}
	}
}

// nextHeartbeatDelay returns the jittered delay until the next heartbeat.
func (d *Discovery) nextHeartbeatDelay() time.Duration {
	j := d.cfg.AnnounceJitter
	return scale(d.cfg.heartbeatInterval(d.store.size()), 1-j+2*j*rand.Float64())
}

// sendHeartbeat signs a heartbeat and queues it for the neighbors.
func (d *Discovery) sendHeartbeat() {
	d.local.lock()
	defer d.local.unlock()
	var b *wire.Heartbeat
	d.store.change(func(c *catalog.Core, now int64) urgency {
		l := c.Local()
		b = &wire.Heartbeat{Peer: d.self, Start: l.Entry.Start, Version: l.Entry.Update, At: max(d.local.timestamp(now), l.LastAlive()+1)}
		b.Sign(d.env.Network, d.env.Key)
		c.SetLocal(&catalog.Record{Entry: l.Entry, Signed: l.Signed, Heartbeat: b, LastSeen: now})
		return flushLazy
	})
	d.neighbors.queueHeartbeat(wire.Update{Heartbeat: b}, PeerID{})
}

// updateAddrs copies the host's current addresses into the local entry.
func (d *Discovery) updateAddrs() {
	addrs := d.localAddr().Addrs
	if slices.Equal(addrs, d.Me().entry().Addrs) {
		return
	}
	if err := d.updateLocal("update addresses", setAddrs(addrs)); err != nil {
		d.log.Warn("failed to announce this node's addresses", "err", err)
	}
	d.registry.notifyAddrsChanged()
	notifySources(d.sources)
}

// localAddr returns the addresses for the local entry, sorted and truncated to the entry's limits. A host with many
// interfaces can have more addresses than any peer needs.
func (d *Discovery) localAddr() PeerAddr {
	addr := d.host.Addr()
	if len(addr.Addrs) == 0 {
		d.noAddressWarning.Do(func() { d.log.Warn(noAddressNote) })
	}
	addr.Addrs = slices.DeleteFunc(addr.Addrs, func(a string) bool { return len(a) > wire.MaxAddrBytes })
	if len(addr.Addrs) > wire.MaxAddrs { // truncate before sorting, to keep each interface's transports together
		addr.Addrs = addr.Addrs[:wire.MaxAddrs]
	}
	slices.Sort(addr.Addrs)
	addr.Addrs = slices.Compact(addr.Addrs)
	return addr
}
