package node

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
)

// metrics describes the node itself.
type metrics struct {
	info   *prometheus.GaugeVec
	start  prometheus.Gauge
	labels []string // label values of this node
}

func newMetrics(cfg *Config) (*metrics, error) {
	part := metric.New(cfg.Metrics, "node", metric.Label(cfg.NetworkName, cfg.Network))
	m := &metrics{
		info:   part.GaugeVec("info", "Always 1 for each node in the process. The labels hold its name, short id, reach and mosaik version.", "node", "node_id", "reach", "version"),
		start:  part.Gauge("start_time_seconds", "Start time of the node in seconds since the Unix epoch. With several nodes in a process, the latest start."),
		labels: []string{cfg.Name, id.PeerIDOf(cfg.Key).Short(), cfg.Reach.String(), moduleVersion()},
	}
	return m, part.Err()
}

func (m *metrics) opened(at time.Time) {
	m.info.WithLabelValues(m.labels...).Set(1)
	m.start.Set(float64(at.UnixMilli()) / 1000)
}

func (m *metrics) closed() { m.info.DeleteLabelValues(m.labels...) }
