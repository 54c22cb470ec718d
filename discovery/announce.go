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
	announceBurst = contentBurst - 2
	announcePause = (contentRefill + 100) * time.Millisecond
)

// runAnnounce gossips changes to the local entry and sends periodic heartbeats.
func (d *Discovery) runAnnounce() {
	allowed := rate.NewLimiter(rate.Every(announcePause), announceBurst)
	timer := time.NewTimer(d.nextBeat())
	defer timer.Stop()
	for {
		select {
		case <-d.loopCtx.Done():
			return
		case <-timer.C:
			d.beat()
			timer.Reset(d.nextBeat())
		case <-d.host.AddrsChanged():
			d.updateAddrs()
		case <-d.own.changed:
			if allowed.Wait(d.loopCtx) != nil {
				return
			}
			d.neighbours.tell(d.store.local(), PeerID{}) // intermediate versions are skipped
		}
	}
}

// nextHeartbeatDelay returns the jittered delay until the next heartbeat.
func (d *Discovery) nextBeat() time.Duration {
	j := d.cfg.AnnounceJitter
	return stretch(d.cfg.announceEvery(d.store.size()), 1-j+2*j*rand.Float64())
}

// sendHeartbeat signs a heartbeat and queues it for the neighbors.
func (d *Discovery) beat() {
	d.own.lock()
	defer d.own.unlock()
	var b *wire.Beat
	d.store.change(func(c *catalog.Core, now int64) noise {
		l := c.Local()
		b = &wire.Beat{Peer: d.self, Start: l.Entry.Start, Content: l.Entry.Update, At: max(d.own.stamp(now), l.Alive()+1)}
		b.Sign(d.env.Network, d.env.Key)
		c.SetLocal(&catalog.Record{Entry: l.Entry, Signed: l.Signed, Beat: b, Heard: now})
		return quiet
	})
	d.neighbours.tellBeat(wire.Update{Beat: b}, PeerID{})
}

// updateAddrs copies the host's current addresses into the local entry.
func (d *Discovery) updateAddrs() {
	addrs := d.ownAddr().Addrs
	if slices.Equal(addrs, d.Me().entry().Addrs) {
		return
	}
	if err := d.changeOwn("update addresses", setAddrs(addrs)); err != nil {
		d.log.Warn("failed to announce this node's addresses", "err", err)
	}
	d.registry.moved()
	movedAll(d.sources)
}

// localAddr returns the addresses for the local entry, sorted and truncated to the entry's limits. A host with many
// interfaces can have more addresses than any peer needs.
func (d *Discovery) ownAddr() PeerAddr {
	addr := d.host.Addr()
	if len(addr.Addrs) == 0 {
		d.noAddress.Do(func() { d.log.Warn(noAddressNote) })
	}
	addr.Addrs = slices.DeleteFunc(addr.Addrs, func(a string) bool { return len(a) > wire.MaxAddrBytes })
	if len(addr.Addrs) > wire.MaxAddrs { // truncate before sorting, to keep each interface's transports together
		addr.Addrs = addr.Addrs[:wire.MaxAddrs]
	}
	slices.Sort(addr.Addrs)
	addr.Addrs = slices.Compact(addr.Addrs)
	return addr
}
