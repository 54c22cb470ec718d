package p2p

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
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

// maintenanceLoop periodically removes expired bans and closes surplus idle connections.
func (h *host) maintenanceLoop() {
	tick := time.NewTicker(h.tuning.interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			h.expireBans()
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
	now := monoNow()
	var idle []*conn
	for _, st := range h.peers {
		if len(st.tags) > 0 {
			continue
		}
		for _, c := range st.usable {
			if c.streams.Load() == 0 && now-c.lastUsedAt.Load() > int64(h.tuning.idleTimeout) {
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
