package p2p

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// tuning holds the maintenance settings that tests change.
type tuning struct {
	interval    time.Duration // time between maintenance rounds
	maxIdle     int           // idle connections that are kept, not counting protected peers
	idleTimeout time.Duration // time without a stream after which a connection is idle
}

var defaultTuning = tuning{
	interval:    10 * time.Second,
	maxIdle:     256,
	idleTimeout: 30 * time.Second,
}

// maintenanceLoop periodically removes expired bans and closes unneeded connections.
func (h *host) maintenanceLoop() {
	tick := time.NewTicker(h.tuning.interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			h.expireBans()
			h.closeConns(h.expiredCircuits(), link.CodeUnneeded)
			h.closeConns(h.surplusIdleConns(), link.CodeUnneeded)
		case <-h.ctx.Done():
			return
		}
	}
}

func (h *host) expireBans() {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.bans, func(p id.PeerID, _ time.Time) bool { return !h.bannedLocked(p) })
}

// surplusIdleConns returns the idle connections beyond maxIdle. It picks the connections that have been idle longest.
func (h *host) surplusIdleConns() []*conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	var idle []*conn
	for _, st := range h.peers {
		if len(st.tags) > 0 {
			continue
		}
		for _, c := range st.usable {
			if c.unusedFor(h.tuning.idleTimeout) {
				idle = append(idle, c)
			}
		}
	}
	extra := len(idle) - h.tuning.maxIdle
	if extra <= 0 {
		return nil
	}
	slices.SortFunc(idle, func(a, b *conn) int { return cmp.Compare(a.lastUsedAt.Load(), b.lastUsedAt.Load()) })
	return idle[:extra]
}

// expiredCircuits returns the relayed connections that have been idle for half a maintenance interval. The margin lets
// streams in flight arrive; see also [host.closeIdleCircuits] and [conn.openRenewed].
func (h *host) expiredCircuits() (expired []*conn) {
	h.mu.Lock()
	for _, st := range h.peers {
		expired = append(expired, h.unusedCircuitsLocked(st, h.tuning.idleTimeout+h.tuning.interval/2)...)
	}
	h.mu.Unlock()
	return h.reopenable(expired)
}

// closeIdleCircuits closes the idle relayed connections to a peer before a stream is opened. The peer may be closing them
// at this moment, which would leave the outcome of the stream's first request unknown.
func (h *host) closeIdleCircuits(p id.PeerID) {
	var idle []*conn
	h.mu.Lock()
	if st := h.peers[p]; st != nil {
		idle = h.unusedCircuitsLocked(st, h.tuning.idleTimeout)
	}
	h.mu.Unlock()
	h.closeConns(h.reopenable(idle), link.CodeUnneeded)
}

// unusedCircuitsLocked returns the relayed connections to a peer that no service has used for d. It omits an inbound
// connection from a peer without a relay, because this host could not reopen it.
func (h *host) unusedCircuitsLocked(st *peerState, d time.Duration) (unused []*conn) {
	if len(st.tags) > 0 && !slices.ContainsFunc(st.usable, func(c *conn) bool { return c.streams.Load() > 0 }) {
		return nil // A protected peer keeps at least one connection.
	}
	for _, c := range st.usable {
		if c.circuit == nil || !c.unusedFor(d) {
			continue
		}
		if c.dialed || transport.HasRelay(st.addrs) {
			unused = append(unused, c)
		}
	}
	return unused
}

// reopenable removes the outbound connections if this host has no relay. A successful dial-back is not enough, because it may
// have come from a private network that the peer cannot reach. The caller must not hold h.mu.
func (h *host) reopenable(conns []*conn) []*conn {
	if len(conns) == 0 || h.cfg.Transient || len(h.Reachability().Relays) > 0 {
		return conns
	}
	return slices.DeleteFunc(conns, func(c *conn) bool { return c.dialed })
}

// unusedFor reports whether the connection has no streams and was last used more than d ago.
func (c *conn) unusedFor(d time.Duration) bool {
	return c.streams.Load() == 0 && monoNow()-c.lastUsedAt.Load() > int64(d)
}

// markUsed records that a stream has opened or closed. Hole punching does not count, because it is repeated for as long
// as a relayed connection exists. A renewal does not count either, so that concurrent streams also wait for the peer.
func (c *conn) markUsed(protocol string) {
	if protocol != nat.HolePunchProtocol && protocol != nat.AddrChangeProtocol && protocol != renewProtocol {
		c.lastUsedAt.Store(monoNow())
	}
}
