package nat

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// loadWarningInterval is the minimum time between two warnings about the relay's limits.
const loadWarningInterval = 10 * time.Minute

// relayLoad records which relays are at or near their limits. Manager.mu guards it.
type relayLoad struct {
	nearLimits []string  // the limits that this host's relay has almost reached; copied on write
	fullRelay  id.PeerID // the latest relay that had no free reservation for this host
}

// MonitorRelay samples the load of the host's relay at the given interval, and reports the limits that are almost reached
// in the status, the metrics and the log. It returns when the manager's context is canceled.
func (m *Manager) MonitorRelay(interval time.Duration) {
	reported := make(map[string]float64) // this host's share of the gauges, which other hosts may also use
	report := func(limit string, value float64) {
		m.cfg.Metrics.NearLimit.WithLabelValues(limit).Add(value - reported[limit])
		reported[limit] = value
	}
	warning := rate.Sometimes{Interval: loadWarningInterval}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for chans.Wait(m.ctx, tick.C) {
		var near []string
		for _, u := range m.server.Sample(interval) {
			if u.NearLimit() {
				near = append(near, u.String())
				report(u.Limit, 1)
			} else {
				report(u.Limit, 0)
			}
		}
		m.mu.Lock()
		m.load.nearLimits = near
		m.mu.Unlock()
		if len(near) > 0 {
			warning.Do(func() { m.cfg.Logger.Warn("this node's relay is near a limit", "usage", near) })
		}
	}
	for limit := range reported {
		report(limit, 0)
	}
}

// recordReservation records the result of a reservation request to a relay.
func (l *relayLoad) recordReservation(relay id.PeerID, err error) {
	switch {
	case link.CodeOf(err) == link.CodeOverloaded:
		l.fullRelay = relay
	case err == nil || l.fullRelay == relay:
		l.fullRelay = id.PeerID{}
	}
}
