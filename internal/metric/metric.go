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
	"github.com/mosaik-go/mosaik/internal/names"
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
func (p *Subsystem) Counter(name, help string) prometheus.Counter {
	return Register(p, prometheus.NewCounter(prometheus.CounterOpts{Name: p.prefix + name, Help: help, ConstLabels: p.labels}))
}

// CounterVec creates a counter with the given variable labels.
func (p *Subsystem) CounterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return Register(p, prometheus.NewCounterVec(prometheus.CounterOpts{Name: p.prefix + name, Help: help, ConstLabels: p.labels}, labels))
}

// Gauge creates a gauge without variable labels. Nodes that share it must use Add instead of Set.
func (p *Subsystem) Gauge(name, help string) prometheus.Gauge {
	return Register(p, prometheus.NewGauge(prometheus.GaugeOpts{Name: p.prefix + name, Help: help, ConstLabels: p.labels}))
}

// GaugeVec creates a gauge with the given variable labels.
func (p *Subsystem) GaugeVec(name, help string, labels ...string) *prometheus.GaugeVec {
	return Register(p, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: p.prefix + name, Help: help, ConstLabels: p.labels}, labels))
}

// Histogram creates a histogram with the given upper bounds.
func (p *Subsystem) Histogram(name, help string, buckets []float64) prometheus.Histogram {
	return Register(p, prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: p.prefix + name, Help: help, ConstLabels: p.labels, Buckets: buckets,
	}))
}

// HistogramVec creates a histogram with the given upper bounds and variable labels.
func (p *Subsystem) HistogramVec(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	return Register(p, prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: p.prefix + name, Help: help, ConstLabels: p.labels, Buckets: buckets,
	}, labels))
}

// Desc returns a descriptor for a custom collector of the subsystem.
func (p *Subsystem) Desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(p.prefix+name, help, labels, p.labels)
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
func (p *Subsystem) Err() error {
	if err := errors.Join(p.errs...); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}
