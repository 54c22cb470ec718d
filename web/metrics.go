package web

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/node"
)

// metrics describes the API requests of a handler. Handlers on one node share their series.
type metrics struct {
	requests              *prometheus.CounterVec
	durations             *prometheus.HistogramVec
	inFlight, subscribers prometheus.Gauge
	staleReads            prometheus.Counter
}

var durationBuckets = []float64{0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 0.25, 1, 2.5, 10, 60}

func newMetrics(n *node.Node) *metrics {
	part := metric.New(n.Metrics, "http", metric.Label(n.NetworkName, n.Network))
	m := &metrics{
		requests:    part.CounterVec("requests_total", "Completed API requests, by route and HTTP status.", "route", "status"),
		durations:   part.HistogramVec("request_duration_seconds", "Duration of API requests other than event streams, including the wait for a job or a lock.", durationBuckets, "route"),
		inFlight:    part.Gauge("requests_in_flight", "Number of API requests in flight, excluding event streams."),
		subscribers: part.Gauge("subscribers", "Number of open event streams."),
		staleReads:  part.Counter("stale_reads_total", "Reads with strong=false that were served while no quorum was reachable."),
	}
	if err := part.Err(); err != nil {
		n.Logger.Warn("the metrics of the web handler are not exported", "err", err)
	}
	return m
}

// routeMetrics holds the series of one route, which exist from its first request on.
type routeMetrics struct {
	once      sync.Once
	name      string
	succeeded prometheus.Counter
	duration  prometheus.Observer // nil for an event stream
}

// record counts a completed request for a route.
func (m *metrics) record(r *route, status int, took time.Duration) {
	series := &r.metrics
	series.once.Do(func() {
		series.name = r.method + " " + r.path
		series.succeeded = m.requests.WithLabelValues(series.name, strconv.Itoa(http.StatusOK))
		if r.stream == nil {
			series.duration = m.durations.WithLabelValues(series.name)
		}
	})
	if status == http.StatusOK {
		series.succeeded.Inc()
	} else {
		m.requests.WithLabelValues(series.name, strconv.Itoa(status)).Inc()
	}
	if series.duration != nil {
		series.duration.Observe(took.Seconds())
	}
}

// recordRejected counts a request that was rejected before it reached a route.
func (m *metrics) recordRejected(status int) {
	m.requests.WithLabelValues("none", strconv.Itoa(status)).Inc()
}
