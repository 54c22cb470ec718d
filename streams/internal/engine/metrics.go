package engine

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// metrics holds the metrics of all streams of a node. Every series has the constant label network. The series of a
// stream are removed with its last producer or consumer.
type metrics struct {
	producers prometheus.Gauge
	accepted  prometheus.Counter
	rejected  prometheus.Counter
	refusals  *prometheus.CounterVec // failed attempts of this node's consumers, by reason
	sinks     metric.Objects[sinkMetrics]
	sources   metric.Objects[sourceMetrics]
}

// metricLabels returns the label values that identify a stream.
func metricLabels(name string, stream id.ID) metric.Key {
	return metric.Key{Name: metric.Label(name, stream), ID: stream.Short()}
}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "streams", network)
	m := &metrics{
		producers: part.Gauge("producers", "Producers on this node."),
		accepted:  part.Counter("subscriptions_accepted_total", "Subscriptions accepted."),
		rejected:  part.Counter("subscriptions_rejected_total", "Subscriptions rejected before they reached a producer: unknown peer or stream, or different network."),
		refusals:  part.CounterVec("consumer_refusals_total", "Failed attempts and closed subscriptions of consumers on this node, by reason.", "reason"),
		sinks:     metric.Register(part, sinkSeries(part)),
		sources:   metric.Register(part, sourceSeries(part)),
	}
	return m, part.Err()
}

// countRefusal counts a failed attempt or a closed subscription of a consumer on this node.
func (m *metrics) countRefusal(code link.Code) { m.refusals.WithLabelValues(code.Label()).Inc() }

// sinkMetrics holds the metrics of one producer.
type sinkMetrics struct {
	consumers, accepted, rejected, disconnected  metric.Number
	items, bytes, dropped, replaced, undelivered metric.Number

	waiting func() int // returns the number of queued items; safe for concurrent use
	stalled func() int // is Sink.stalledSeconds
}

func sinkSeries(part *metric.Subsystem) *metric.Set[sinkMetrics] {
	s := metric.NewSet[sinkMetrics](part, "stream")
	s.Gauge("producer_consumers", "Subscriptions to a producer.", func(m *sinkMetrics) *metric.Number { return &m.consumers })
	s.Counter("producer_consumers_accepted_total", "Subscriptions that a producer accepted.", func(m *sinkMetrics) *metric.Number { return &m.accepted })
	s.Counter("producer_consumers_rejected_total", "Subscriptions that a producer rejected: capacity, requirement, ticket, schema.", func(m *sinkMetrics) *metric.Number { return &m.rejected })
	s.Counter("producer_consumers_cut_total", "Subscriptions that a producer closed because the consumer was too slow.", func(m *sinkMetrics) *metric.Number { return &m.disconnected })
	s.Counter("producer_items_sent_total", "Items sent, counted once for each consumer.", func(m *sinkMetrics) *metric.Number { return &m.items })
	s.Counter("producer_sent_bytes_total", "Encoded bytes of the items sent.", func(m *sinkMetrics) *metric.Number { return &m.bytes })
	s.Counter("producer_items_dropped_total", "Items not sent because a consumer lagged, counted once for each consumer.", func(m *sinkMetrics) *metric.Number { return &m.dropped })
	s.CollectExtra = collectNonzero(s.Desc("producer_items_replaced_total", "Queued items that a newer item replaced, counted once for each consumer."), func(m *sinkMetrics) *metric.Number { return &m.replaced })
	s.Counter("producer_items_undelivered_total", "Items that were not added to any consumer's queue.", func(m *sinkMetrics) *metric.Number { return &m.undelivered })
	s.GaugeFunc("producer_items_waiting", "Items queued for consumers, counted once for each consumer.", func(m *sinkMetrics) int { return m.waiting() })
	s.GaugeFunc("producer_stalled_seconds", "Time for which a consumer has blocked the producer without making progress.", func(m *sinkMetrics) int { return m.stalled() })
	return s
}

func (m *sinkMetrics) sent(items, bytes int) {
	m.items.Add(items)
	m.bytes.Add(bytes)
}

// sourceMetrics holds the metrics of one consumer.
type sourceMetrics struct {
	producers, items, bytes, missed, replaced metric.Number

	waiting func() int // returns the number of buffered items; safe for concurrent use
}

func sourceSeries(part *metric.Subsystem) *metric.Set[sourceMetrics] {
	s := metric.NewSet[sourceMetrics](part, "stream")
	s.Gauge("consumer_producers", "Producers that consumers on this node receive from.", func(m *sourceMetrics) *metric.Number { return &m.producers })
	s.Counter("consumer_items_received_total", "Items received by the program.", func(m *sourceMetrics) *metric.Number { return &m.items })
	s.Counter("consumer_received_bytes_total", "Encoded bytes of the items received.", func(m *sourceMetrics) *metric.Number { return &m.bytes })
	s.Counter("consumer_items_missed_total", "Items reported to consumers as gaps.", func(m *sourceMetrics) *metric.Number { return &m.missed })
	s.CollectExtra = collectNonzero(s.Desc("consumer_items_replaced_total", "Unread items that a newer item replaced, here or at the producer."), func(m *sourceMetrics) *metric.Number { return &m.replaced })
	s.GaugeFunc("consumer_items_waiting", "Items buffered until the program receives them.", func(m *sourceMetrics) int { return m.waiting() })
	return s
}

// collectNonzero returns a collector for a counter that most streams do not use. It omits the series while it is zero.
func collectNonzero[T any](desc *prometheus.Desc, field func(*T) *metric.Number) func(metric.Key, []*T, chan<- prometheus.Metric) {
	return func(key metric.Key, objects []*T, out chan<- prometheus.Metric) {
		var sum int64
		for _, m := range objects {
			sum += field(m).Get()
		}
		if sum > 0 {
			out <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(sum), key.Name, key.ID)
		}
	}
}
