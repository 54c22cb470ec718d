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
// slightly more, so they never hold back the updates of a correct node. Changes of groups and tags may be more frequent; see
// [catalog.Cost].
const (
	announceBurst  = contentBurst - 2
	announceRefill = (contentRefill + 100) * time.Millisecond
)

// runAnnounce gossips changes to the local entry and sends periodic heartbeats.
func (le *localEntry) runAnnounce() {
	limiter := rate.NewLimiter(rate.Every(announceRefill/catalog.FullCost), announceBurst*catalog.FullCost)
	var announced *wire.Signed
	timer := time.NewTimer(le.nextHeartbeatDelay())
	defer timer.Stop()
	for {
		select {
		case <-le.d.loopCtx.Done():
			return
		case <-timer.C:
			le.sendHeartbeat()
			timer.Reset(le.nextHeartbeatDelay())
		case <-le.d.host.AddrsChanged():
			le.updateAddrs()
		case <-le.changed:
			if le.d.store.local().Entry == announced { // the previous announcement included this change
				continue
			}
			u, err := le.awaitRateLimit(limiter, announced)
			if err != nil {
				return
			}
			le.d.neighbors.broadcast(u, PeerID{})
			announced = u.Entry
		}
	}
}

// awaitRateLimit waits until the latest version of the local entry may follow the announced version, and returns it.
// Intermediate versions are skipped. It fails only during shutdown.
func (le *localEntry) awaitRateLimit(limiter *rate.Limiter, announced *wire.Signed) (wire.Update, error) {
	inBurst := limiter.AllowN(time.Now(), catalog.FullCost) // a lower cost must not lengthen the burst
	if inBurst {
		return le.d.store.local(), nil
	}
	for paid := 1; ; paid++ {
		err := limiter.Wait(le.d.loopCtx)
		if u := le.d.store.local(); err != nil || paid >= catalog.Cost(announced, u.Entry) {
			return u, err
		}
	}
}

// nextHeartbeatDelay returns the jittered delay until the next heartbeat.
func (le *localEntry) nextHeartbeatDelay() time.Duration {
	j := le.d.cfg.AnnounceJitter
	return scale(le.d.cfg.heartbeatInterval(le.d.store.size()), 1-j+2*j*rand.Float64())
}

// sendHeartbeat signs a heartbeat and queues it for the neighbors.
func (le *localEntry) sendHeartbeat() {
	le.lock()
	defer le.unlock()
	var b *wire.Heartbeat
	le.d.store.change(func(c *catalog.Core, now int64) urgency {
		l := c.Local()
		b = &wire.Heartbeat{Peer: le.d.self, Start: l.Entry.Start, Version: l.Entry.Update, At: max(le.timestamp(now), l.LastAlive()+1)}
		b.Sign(le.d.env.Network, le.d.env.Key)
		c.SetLocal(&catalog.Record{Entry: l.Entry, Signed: l.Signed, Heartbeat: b, LastSeen: now})
		return flushLazy
	})
	le.d.neighbors.queueHeartbeat(wire.Update{Heartbeat: b}, PeerID{})
}

// updateAddrs copies the host's current addresses into the local entry.
func (le *localEntry) updateAddrs() {
	before, addrs := le.d.Me().entry().Addrs, le.d.localAddr().Addrs
	if slices.Equal(addrs, before) {
		return
	}
	if err := le.update("update addresses", setAddrs(addrs)); err != nil {
		le.d.log.Warn("failed to announce this node's addresses", "err", err)
	}
	le.d.registry.notifyAddrsChanged()
	notifySources(le.d.sources)
	if hasNewAddr(before, addrs) {
		le.d.endAllBackoffs()
	}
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
