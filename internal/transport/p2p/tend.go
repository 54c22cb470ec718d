package p2p

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/link"
)

// tuning holds the maintenance settings that tests change.
type tuning struct {
	tendEvery time.Duration // time between maintenance rounds
	idleMax   int           // idle connections that are kept, not counting protected peers
	idleGrace time.Duration // time without a stream after which a connection is idle
}

var defaultTuning = tuning{
	tendEvery: 10 * time.Second,
	idleMax:   256,
	idleGrace: 30 * time.Second,
}

// maintenanceLoop periodically removes expired bans and closes surplus idle connections.
func (h *host) tend() {
	tick := time.NewTicker(h.tuning.tendEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			h.liftBans()
			h.drop(h.unneeded(), link.CodeUnneeded)
		case <-h.ctx.Done():
			return
		}
	}
}

func (h *host) liftBans() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for p := range h.bans {
		if !h.bannedLocked(p) {
			delete(h.bans, p)
		}
	}
}

// surplusIdleConns returns the idle connections beyond maxIdle. It picks the connections that have been idle longest.
func (h *host) unneeded() []*conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := clock()
	var idle []*conn
	for _, st := range h.peers {
		if len(st.tags) > 0 {
			continue
		}
		for _, c := range st.usable {
			if c.streams.Load() == 0 && now-c.used.Load() > int64(h.tuning.idleGrace) {
				idle = append(idle, c)
			}
		}
	}
	extra := len(idle) - h.tuning.idleMax
	if extra <= 0 {
		return nil
	}
	slices.SortFunc(idle, func(a, b *conn) int { return cmp.Compare(a.used.Load(), b.used.Load()) })
	return idle[:extra]
}
