package relay

import (
	"fmt"
	"time"
)

// Usage is a relay's use of one of its [Limits].
type Usage struct {
	Limit     string // the name of the limit in metrics
	used, max int
	unit      string
}

// NearLimit reports whether at least 90% of the limit is in use.
func (u Usage) NearLimit() bool { return u.used*10 >= u.max*9 }

// String returns a phrase such as "250 of 256 reservations".
func (u Usage) String() string { return fmt.Sprintf("%d of %d %s", u.used, u.max, u.unit) }

// Sample returns the use of the limits that the relay's peers share. The throughput is the mean since the previous call,
// and elapsed is the time since that call, which must be positive.
func (srv *Server) Sample(elapsed time.Duration) []Usage {
	throughput := float64(srv.written.Swap(0)) / elapsed.Seconds()
	srv.mu.Lock()
	defer srv.mu.Unlock()
	busiest := 0
	for _, n := range srv.peerCircuits {
		busiest = max(busiest, n)
	}
	return []Usage{
		{"reservations", len(srv.reservations), srv.limits.Reservations, "reservations"},
		{"connections", srv.circuits, srv.limits.Circuits, "connections"},
		{"peer_connections", busiest, srv.limits.CircuitsPerPeer, "connections for one peer"},
		{"throughput", int(throughput / 1024), int(srv.limits.TotalRate / 1024), "KiB/s"},
	}
}
