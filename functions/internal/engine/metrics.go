package engine

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/metric"
)

// metrics are the series of all functions of a node. Every series has the constant label network.
type metrics struct {
	handlers *metric.Set[handlerNumbers]
	callers  *metric.Set[callerNumbers]
	took     *prometheus.HistogramVec // how long functions ran, by name
	calls    *prometheus.HistogramVec // how long callers waited, by name
}

// handlerNumbers are the numbers of one handler.
type handlerNumbers struct {
	served, failed, refused metric.Number
	errors                  [wire.Codes]metric.Number // failed calls by the code of the error

	load func() (running, waiting int) // calls at the moment; safe for concurrent use
}

// fail counts a call that ended with an error of the function.
func (n *handlerNumbers) fail(code uint64) {
	n.failed.Inc()
	if code >= wire.Codes {
		code = wire.CodeUnknown
	}
	n.errors[code].Inc()
}

// callerNumbers are the numbers of one caller.
type callerNumbers struct{ answered, failed, retried, unknown metric.Number }

// buckets are the upper bounds of times, in seconds: from 50 us to 30 s.
var buckets = []float64{50e-6, 100e-6, 200e-6, 500e-6, 1e-3, 2e-3, 5e-3, 10e-3, 50e-3, 0.2, 1, 5, 30}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "functions", network)
	h := metric.NewSet[handlerNumbers](part, "function")
	h.Counter("handler_calls_served_total", "Calls that this node's function has answered.", func(n *handlerNumbers) *metric.Number { return &n.served })
	h.Counter("handler_calls_failed_total", "Calls that ended with an error of the function, panics included.", func(n *handlerNumbers) *metric.Number { return &n.failed })
	h.Counter("handler_calls_refused_total", "Calls that were turned away: not allowed, or too many.", func(n *handlerNumbers) *metric.Number { return &n.refused })
	h.GaugeFunc("handler_calls_running", "Calls that the function works on now.", func(n *handlerNumbers) int { running, _ := n.load(); return running })
	h.GaugeFunc("handler_calls_waiting", "Calls that wait, since as many run as may.", func(n *handlerNumbers) int { _, waiting := n.load(); return waiting })
	failures := h.Desc("handler_errors_total", "Calls that ended with an error of the function, by its code.", "code")
	h.CollectExtra = func(f metric.Key, all []*handlerNumbers, out chan<- prometheus.Metric) {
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
	c := metric.NewSet[callerNumbers](part, "function")
	c.Counter("caller_calls_answered_total", "Calls of this node that a function has answered, errors of functions included.", func(n *callerNumbers) *metric.Number { return &n.answered })
	c.Counter("caller_calls_failed_total", "Calls that no function was called for.", func(n *callerNumbers) *metric.Number { return &n.failed })
	c.Counter("caller_calls_unknown_total", "Calls whose outcome is unknown.", func(n *callerNumbers) *metric.Number { return &n.unknown })
	c.Counter("caller_attempts_repeated_total", "Attempts after the first one of a call.", func(n *callerNumbers) *metric.Number { return &n.retried })
	took := part.HistogramVec("handler_call_seconds", "How long functions of this node ran.", buckets, "function")
	calls := part.HistogramVec("caller_call_seconds", "How long calls of this node took, attempts and waiting included.", buckets, "function")
	h.OnRemove = func(f metric.Key) { took.DeleteLabelValues(f.Name) }
	c.OnRemove = func(f metric.Key) { calls.DeleteLabelValues(f.Name) }
	m := &metrics{handlers: metric.Register(part, h), callers: metric.Register(part, c), took: took, calls: calls}
	return m, part.Err()
}
