package pebble

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the Prometheus metrics of one store.
type metrics struct {
	// registry is nil if metrics are disabled.
	registry prometheus.Registerer
	all      []prometheus.Collector

	batches prometheus.Counter
	jobs    prometheus.Counter
	bytes   prometheus.Counter
	latency prometheus.Histogram
}

func newMetrics(reg prometheus.Registerer, s *store) *metrics {
	labels := prometheus.Labels{"dir": s.dir}
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: "mosaik_logstore_" + name, Help: help, ConstLabels: labels})
	}
	gauge := func(name, help string, value func() float64) prometheus.GaugeFunc {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "mosaik_logstore_" + name, Help: help, ConstLabels: labels}, value)
	}
	m := &metrics{
		registry: reg,
		batches:  counter("batches_total", "Batches written and synced."),
		jobs:     counter("writes_total", "Writes submitted by groups. One batch can contain several writes."),
		bytes:    counter("written_bytes_total", "Bytes written in all batches."),
		latency: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "mosaik_logstore_batch_duration_seconds", Help: "Time to write and sync one batch.", ConstLabels: labels,
			Buckets: prometheus.ExponentialBuckets(50e-6, 2, 18),
		}),
	}
	m.all = []prometheus.Collector{
		m.batches, m.jobs, m.bytes, m.latency,
		gauge("queue_bytes", "Bytes waiting to be written.", func() float64 { return float64(s.queue.queuedBytes()) }),
		gauge("failed", "1 if the store has failed and rejects all writes.", func() float64 { return oneIf(s.failure.Load() != nil) }),
		gauge("disk_bytes", "Disk space used by the database and the entry files, excluding snapshot images and parts.", func() float64 {
			if s.failure.Load() != nil {
				return 0
			}
			return float64(s.diskUsage.Load()) + float64(s.files.bytes.Load())
		}),
	}
	if s.Space().Size > 0 {
		m.all = append(m.all,
			gauge("filesystem_bytes", "Size of the file system that holds the store.", func() float64 { return float64(s.Space().Size) }),
			gauge("free_bytes", "Free space that the store can use.", func() float64 { return float64(s.Space().Free) }),
			gauge("reserve_bytes", "Free space below which writes that add data are rejected.", func() float64 { return float64(s.Space().Reserve) }),
			gauge("full", "1 while the free space is below the reserve.", func() float64 { return oneIf(s.Space().Full) }),
		)
	}
	if reg != nil {
		for _, c := range m.all {
			reg.Register(c) // This fails only for a duplicate directory, which the directory lock prevents.
		}
	}
	return m
}

func oneIf(cond bool) float64 {
	if cond {
		return 1
	}
	return 0
}

// diskUsageInterval is the interval at which the store samples the disk usage of the database.
const diskUsageInterval = 10 * time.Second

// sampleDiskUsage periodically stores the disk usage of the database in s.diskUsage. Pebble blocks this query while it
// writes its manifest, so querying during a scrape would block the scrape if the disk hangs.
func (s *store) sampleDiskUsage() {
	ticker := time.NewTicker(diskUsageInterval)
	defer ticker.Stop()
	for {
		done, err := s.startRead()
		if err != nil {
			return
		}
		s.diskUsage.Store(s.db.Metrics().DiskSpaceUsage())
		done()
		select {
		case <-ticker.C:
		case <-s.closed:
			return
		case <-s.failed:
			return
		}
	}
}

// unregister removes the metrics from the registry.
func (m *metrics) unregister() {
	if m.registry == nil {
		return
	}
	for _, c := range m.all {
		m.registry.Unregister(c)
	}
}

// observeBatch records a committed batch.
func (m *metrics) observeBatch(jobs, bytes int, took time.Duration) {
	m.batches.Inc()
	m.jobs.Add(float64(jobs))
	m.bytes.Add(float64(bytes))
	m.latency.Observe(took.Seconds())
}
