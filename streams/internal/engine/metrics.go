package engine

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/metric"
)

// metrics are the series of all streams of a node. Every series has the constant label network. Those of a stream end
// with its last producer or consumer.
type metrics struct {
	producers prometheus.Gauge
	accepted  prometheus.Counter
	rejected  prometheus.Counter
	refusals  *prometheus.CounterVec // of this node's consumers, by reason
	sinks     *metric.Set[sinkMetrics]
	sources   *metric.Set[sourceMetrics]
}

// thing names a stream in its series.
func thing(name string, stream id.ID) metric.Key {
	return metric.Key{Name: metric.Label(name, stream), ID: stream.Short()}
}

func newMetrics(reg prometheus.Registerer, network string) (*metrics, error) {
	part := metric.New(reg, "streams", network)
	m := &metrics{
		producers: part.Gauge("producers", "Producers on this node."),
		accepted:  part.Counter("subscriptions_accepted_total", "Subscriptions accepted."),
		rejected:  part.Counter("subscriptions_rejected_total", "Subscriptions refused before they reached a producer: unknown peer or stream, other network."),
		refusals:  part.CounterVec("consumer_refusals_total", "Attempts of consumers on this node that failed and subscriptions that ended, by reason.", "reason"),
		sinks:     metric.Register(part, sinkSeries(part)),
		sources:   metric.Register(part, sourceSeries(part)),
	}
	return m, part.Err()
}

// refused counts why a consumer of this node has no subscription.
func (m *metrics) refused(code link.Code) { m.refusals.WithLabelValues(code.Label()).Inc() }

// sinkMetrics are the numbers of one producer.
type sinkMetrics struct {
	consumers, accepted, rejected, cut metric.Number
	items, bytes, dropped, undelivered metric.Number

	waiting func() int // items at the moment; safe for concurrent use
}

func sinkSeries(part *metric.Subsystem) *metric.Set[sinkMetrics] {
	s := metric.NewSet[sinkMetrics](part, "stream")
	s.Gauge("producer_consumers", "Subscriptions to a producer.", func(m *sinkMetrics) *metric.Number { return &m.consumers })
	s.Counter("producer_consumers_accepted_total", "Subscriptions that a producer accepted.", func(m *sinkMetrics) *metric.Number { return &m.accepted })
	s.Counter("producer_consumers_rejected_total", "Subscriptions that a producer refused: capacity, requirement, ticket, schema.", func(m *sinkMetrics) *metric.Number { return &m.rejected })
	s.Counter("producer_consumers_cut_total", "Subscriptions that a producer ended because the consumer was too slow.", func(m *sinkMetrics) *metric.Number { return &m.cut })
	s.Counter("producer_items_sent_total", "Items sent, counted once for each consumer.", func(m *sinkMetrics) *metric.Number { return &m.items })
	s.Counter("producer_sent_bytes_total", "Encoded bytes of these items.", func(m *sinkMetrics) *metric.Number { return &m.bytes })
	s.Counter("producer_items_dropped_total", "Items not sent because a consumer lagged, counted once for each consumer.", func(m *sinkMetrics) *metric.Number { return &m.dropped })
	s.Counter("producer_items_undelivered_total", "Items that went into no consumer's queue.", func(m *sinkMetrics) *metric.Number { return &m.undelivered })
	s.GaugeFunc("producer_items_waiting", "Items that wait for consumers, counted once for each consumer.", func(m *sinkMetrics) int { return m.waiting() })
	return s
}

func (m *sinkMetrics) sent(items, bytes int) {
	m.items.Add(items)
	m.bytes.Add(bytes)
}

// sourceMetrics are the numbers of one consumer.
type sourceMetrics struct {
	producers, items, bytes, missed metric.Number

	waiting func() int // items at the moment; safe for concurrent use
}

func sourceSeries(part *metric.Subsystem) *metric.Set[sourceMetrics] {
	s := metric.NewSet[sourceMetrics](part, "stream")
	s.Gauge("consumer_producers", "Producers that consumers on this node receive from.", func(m *sourceMetrics) *metric.Number { return &m.producers })
	s.Counter("consumer_items_received_total", "Items taken by the program.", func(m *sourceMetrics) *metric.Number { return &m.items })
	s.Counter("consumer_received_bytes_total", "Encoded bytes of these items.", func(m *sourceMetrics) *metric.Number { return &m.bytes })
	s.Counter("consumer_items_missed_total", "Items that consumers were told they missed.", func(m *sourceMetrics) *metric.Number { return &m.missed })
	s.GaugeFunc("consumer_items_waiting", "Items that have arrived and wait for the program.", func(m *sourceMetrics) int { return m.waiting() })
	return s
}
