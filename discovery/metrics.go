package discovery

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/metric"
)

// metrics holds one node's metrics. Nodes with the same network and registerer share the series, and their values are
// summed.
type metrics struct {
	catalogSize *gaugeShare
	neighbors   *gaugeShare
	lost        *gaugeShare
	sought      *gaugeShare
	unreached   *gaugeShare
	discovered  prometheus.Counter
	updated     prometheus.Counter
	departed    prometheus.Counter
	syncs       prometheus.Counter
	syncsFailed prometheus.Counter
	dropped     prometheus.Counter
	rejected    *prometheus.CounterVec
}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "discovery", network)
	gauge := func(name, help string) *gaugeShare { return &gaugeShare{gauge: part.Gauge(name, help)} }
	m := &metrics{
		catalogSize: gauge("catalog_size", "Peers in the catalog, excluding this node."),
		neighbors:   gauge("gossip_neighbors", "Peers to which this node gossips."),
		lost:        gauge("peers_lost", "Known peers that this node cannot reach."),
		sought:      gauge("peers_sought", "Peers that are not in the catalog and that this node tries to reach."),
		unreached:   gauge("addresses_unreached", "Seed addresses at which no peer of this network was reached."),
		discovered:  part.Counter("peers_discovered_total", "Peers added to the catalog, including rediscovered peers."),
		updated:     part.Counter("peers_updated_total", "Changes to peer entries."),
		departed:    part.Counter("peers_departed_total", "Peers that left, fell silent or were lost."),
		syncs:       part.Counter("catalog_syncs_total", "Successful catalog syncs initiated by this node."),
		syncsFailed: part.Counter("catalog_syncs_failed_total", "Failed catalog syncs initiated by this node."),
		dropped:     part.Counter("gossip_dropped_total", "Frames dropped because a neighbor was slow. A catalog sync repairs the loss."),
		rejected:    part.CounterVec("refused_total", "Rejected updates, peers and requests, by reason.", "reason"),
	}
	return m, part.Err()
}

// gaugeShare is one node's contribution to a shared gauge.
type gaugeShare struct {
	gauge prometheus.Gauge
	mu    sync.Mutex
	value int
}

func (s *gaugeShare) set(value int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gauge.Add(float64(value - s.value))
	s.value = value
}

// withdraw subtracts a stopping node's contributions from the gauges.
func (m *metrics) withdraw() {
	for _, s := range []*gaugeShare{m.catalogSize, m.neighbors, m.lost, m.sought, m.unreached} {
		s.set(0)
	}
}
