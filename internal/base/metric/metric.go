// Package metric creates and registers the Prometheus metrics of a node's subsystems, such as
// mosaik_discovery_catalog_syncs_total.
//
// Nodes in one process that share a network and a registerer also share their series, so their values add up.
package metric

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Subsystem creates the metrics of one subsystem of a node. All of them have the constant label "network". A Subsystem
// is not safe for concurrent use, but its metrics are.
type Subsystem struct {
	reg    prometheus.Registerer
	prefix string
	labels prometheus.Labels
	errs   []error
}

// New returns a subsystem whose metric names start with mosaik_<name>_. network is the label value; see [Label]. If reg
// is nil, the metrics work but are not exported.
func New(reg prometheus.Registerer, name, network string) *Subsystem {
	return &Subsystem{reg: reg, prefix: "mosaik_" + name + "_", labels: prometheus.Labels{"network": network}}
}

// Label returns the label value for an object: its name, or its short id if it has no name.
func Label(name string, objectID id.ID) string {
	return cmp.Or(names.Clean(name), objectID.Short())
}

// Counter creates a counter without variable labels.
func (s *Subsystem) Counter(name, help string) prometheus.Counter {
	return Register(s, prometheus.NewCounter(prometheus.CounterOpts{Name: s.prefix + name, Help: help, ConstLabels: s.labels}))
}

// CounterVec creates a counter with the given variable labels.
func (s *Subsystem) CounterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return Register(s, prometheus.NewCounterVec(prometheus.CounterOpts{Name: s.prefix + name, Help: help, ConstLabels: s.labels}, labels))
}

// Gauge creates a gauge without variable labels. Nodes that share it must use Add instead of Set.
func (s *Subsystem) Gauge(name, help string) prometheus.Gauge {
	return Register(s, prometheus.NewGauge(prometheus.GaugeOpts{Name: s.prefix + name, Help: help, ConstLabels: s.labels}))
}

// GaugeVec creates a gauge with the given variable labels.
func (s *Subsystem) GaugeVec(name, help string, labels ...string) *prometheus.GaugeVec {
	return Register(s, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: s.prefix + name, Help: help, ConstLabels: s.labels}, labels))
}

// Histogram creates a histogram with the given upper bounds.
func (s *Subsystem) Histogram(name, help string, buckets []float64) prometheus.Histogram {
	return Register(s, prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: s.prefix + name, Help: help, ConstLabels: s.labels, Buckets: buckets,
	}))
}

// HistogramVec creates a histogram with the given upper bounds and variable labels.
func (s *Subsystem) HistogramVec(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return Register(s, prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: s.prefix + name, Help: help, ConstLabels: s.labels, Buckets: buckets,
	}, labels))
}

// Desc returns a descriptor for a custom collector of the subsystem.
func (s *Subsystem) Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(s.prefix+name, help, labels, s.labels)
}

// Register registers c and returns it. If an equal collector is already registered, it returns that collector instead.
// [Subsystem.Err] reports failures.
func Register[C prometheus.Collector](p *Subsystem, c C) C {
	if p.reg == nil {
		return c
	}
	err := p.reg.Register(c)
	if already, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if old, ok := already.ExistingCollector.(C); ok {
			return old
		}
	}
	if err != nil {
		p.errs = append(p.errs, err)
	}
	return c
}

// Err returns the registration errors, or nil. Registration fails if the program already uses a metric's name.
func (s *Subsystem) Err() error {
	if err := errors.Join(s.errs...); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}
