package p2p

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport/nat"
)

// metrics holds a host's metrics. They are updated even if there is no registerer.
type metrics struct {
	opened           prometheus.Counter
	usable           map[string]prometheus.Gauge // keyed by transport
	closed, rejected *prometheus.CounterVec
	ingress, egress  prometheus.Counter
	rtt              prometheus.Histogram

	nat nat.Metrics
}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "network", network)
	usable := part.GaugeVec("connections", "Connections that have completed the hello, by transport.", "transport")
	m := &metrics{
		usable:   map[string]prometheus.Gauge{"tcp": usable.WithLabelValues("tcp"), "quic": usable.WithLabelValues("quic")},
		opened:   part.Counter("connections_opened_total", "Connections opened or accepted, before the hello."),
		closed:   part.CounterVec("connections_closed_total", "Connections closed, by reason.", "reason"),
		rejected: part.CounterVec("refused_total", "Peers and streams rejected before use, by reason and by the rejecting side.", "reason", "by"),
		ingress:  part.Counter("received_bytes_total", "Bytes read from streams."),
		egress:   part.Counter("sent_bytes_total", "Bytes written to streams."),
		rtt: part.Histogram("rtt_seconds", "Round-trip times of heartbeats.",
			prometheus.ExponentialBuckets(50e-6, 4, 9)), // 50 us to 3.3 s
		nat: nat.Metrics{
			Relays:       part.Gauge("relays", "Relays at which this node holds a reservation because peers cannot dial it."),
			RelayedPeers: part.Gauge("relayed_peers", "Peers that hold a relay reservation at this node."),
			Circuits:     part.Gauge("relayed_connections", "Open connections that this node relays between other peers."),
			RelayedBytes: part.Counter("relayed_bytes_total", "Bytes relayed between other peers."),
			NearLimit:    part.GaugeVec("relay_near_limit", "1 if this node's relay uses at least 90% of the limit.", "limit"),
		},
	}
	return m, part.Err()
}

func (m *metrics) countClose(code link.Code) { m.closed.WithLabelValues(code.Label()).Inc() }

func (m *metrics) countRejection(reason *link.CloseError) {
	by := "self"
	if reason.Remote {
		by = "peer"
	}
	m.rejected.WithLabelValues(reason.Code.Label(), by).Inc()
}
