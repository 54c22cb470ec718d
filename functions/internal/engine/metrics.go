package engine

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/metric"
)

// metrics holds the metrics of all functions of a node. Every series has the constant label network.
type metrics struct {
	handlers    metric.Objects[handlerMetrics]
	callers     metric.Objects[callerMetrics]
	scoreboards metric.Objects[scoreboard]
	durations   *prometheus.HistogramVec // run time of functions, by name
	calls       *prometheus.HistogramVec // latency seen by callers, by name
}

// handlerMetrics holds the metrics of one handler.
type handlerMetrics struct {
	served, failed, refused metric.Number
	errors                  [wire.Codes]metric.Number // failed calls by error code

	load func() (running, waiting int) // returns the current numbers of calls; safe for concurrent use
}

// fail counts a call for which the function returned an error.
func (m *handlerMetrics) fail(code uint64) {
	m.failed.Inc()
	if code >= wire.Codes {
		code = wire.CodeUnknown
	}
	m.errors[code].Inc()
}

// callerMetrics holds the metrics of one caller.
type callerMetrics struct{ responded, failed, retried, unknown metric.Number }

// buckets are the upper bounds of the latency histograms, in seconds.
var buckets = []float64{50e-6, 100e-6, 200e-6, 500e-6, 1e-3, 2e-3, 5e-3, 10e-3, 50e-3, 0.2, 1, 5, 30}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "functions", network)
	h := metric.NewSet[handlerMetrics](part, "function")
	h.Counter("handler_calls_served_total", "Calls for which the function returned a response.", func(n *handlerMetrics) *metric.Number { return &n.served })
	h.Counter("handler_calls_failed_total", "Calls for which the function returned an error or panicked.", func(n *handlerMetrics) *metric.Number { return &n.failed })
	h.Counter("handler_calls_refused_total", "Calls rejected because the caller is not allowed or the handler is overloaded.", func(n *handlerMetrics) *metric.Number { return &n.refused })
	h.GaugeFunc("handler_calls_running", "Calls that are running.", func(n *handlerMetrics) int { running, _ := n.load(); return running })
	h.GaugeFunc("handler_calls_waiting", "Calls queued because of the concurrency limit.", func(n *handlerMetrics) int { _, waiting := n.load(); return waiting })
	failures := h.Desc("handler_errors_total", "Calls for which the function returned an error, by code.", "code")
	h.CollectExtra = func(f metric.Key, all []*handlerMetrics, out chan<- prometheus.Metric) {
		for code := range wire.Codes {
			sum := int64(0)
			for _, n := range all {
				sum += n.errors[code].Get()
			}
			if sum > 0 || code == wire.CodeUnknown {
				out <- prometheus.MustNewConstMetric(failures, prometheus.CounterValue, float64(sum), f.Name, f.ID, wire.CodeName(code))
			}
		}
	}
	c := metric.NewSet[callerMetrics](part, "function")
	c.Counter("caller_calls_answered_total", "Calls from this node that received a response or an error from the function.", func(n *callerMetrics) *metric.Number { return &n.responded })
	c.Counter("caller_calls_failed_total", "Calls that failed without running the function.", func(n *callerMetrics) *metric.Number { return &n.failed })
	c.Counter("caller_calls_unknown_total", "Calls whose outcome is unknown.", func(n *callerMetrics) *metric.Number { return &n.unknown })
	c.Counter("caller_attempts_repeated_total", "Retries of calls.", func(n *callerMetrics) *metric.Number { return &n.retried })
	b := metric.NewSet[scoreboard](part, "function")
	b.Counter("caller_handlers_avoided_total", "Times that a handler was excluded because it failed much more often than its peers.", func(n *scoreboard) *metric.Number { return &n.avoided })
	took := part.HistogramVec("handler_call_seconds", "Run time of the functions on this node.", buckets, "function")
	calls := part.HistogramVec("caller_call_seconds", "Latency of calls from this node, including retries and waiting.", buckets, "function")
	h.OnRemove = func(f metric.Key) { took.DeleteLabelValues(f.Name) }
	c.OnRemove = func(f metric.Key) { calls.DeleteLabelValues(f.Name) }
	m := &metrics{handlers: metric.Register(part, h), callers: metric.Register(part, c), scoreboards: metric.Register(part, b), durations: took, calls: calls}
	return m, part.Err()
}
