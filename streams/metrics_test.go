package streams_test

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// The counters increase, and the gauges also decrease.
//
// defects: 78, 87
func TestMetrics(t *testing.T) {
	simulate(t, nodes(0), func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		for range 2 {
			net.Add(mosaik.WithMetrics(reg))
		}
		net.DiscoverAll(t.Context())
		p := produce[int](t, net.Node(0))
		c := consume[int](t, net.Node(1))
		other := consume[string](t, net.Node(1), streams.Named(p.Name()))
		for i := range 10 {
			send(t, p, i)
			expect(t, c, i)
		}
		time.Sleep(time.Second)
		c.TryRecv() // counts the last batch
		value := func(name string) float64 {
			all, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			sum := 0.0
			for _, f := range all {
				if f.GetName() == "mosaik_streams_"+name {
					for _, m := range f.GetMetric() {
						sum += m.GetGauge().GetValue() + m.GetCounter().GetValue()
					}
				}
			}
			return sum
		}
		check := func(want map[string]float64) {
			t.Helper()
			for name, v := range want {
				if got := value(name); got != v {
					t.Errorf("%s is %v, want %v", name, got, v)
				}
			}
		}
		check(map[string]float64{
			"producers": 1, "subscriptions_accepted_total": 1, "producer_consumers": 1, "producer_consumers_accepted_total": 1,
			"producer_items_sent_total": 10, "producer_sent_bytes_total": 10, "consumer_producers": 1, "consumer_items_received_total": 10,
			"consumer_received_bytes_total": 10, "producer_items_dropped_total": 0,
		})
		if value("producer_consumers_rejected_total") == 0 || value("consumer_refusals_total") == 0 {
			t.Error("the refusal is not counted")
		}
		if problems, err := testutil.GatherAndLint(reg); err != nil {
			t.Error(err)
		} else {
			for _, p := range problems {
				t.Errorf("%s: %s", p.Metric, p.Text)
			}
		}
		for i := range 5 { // the program does not receive these
			send(t, p, i)
		}
		time.Sleep(time.Second)
		if waiting := value("consumer_items_waiting") + value("producer_items_waiting"); waiting != 5 {
			t.Errorf("%v items are queued, want 5", waiting)
		}
		c.Close()
		other.Close()
		p.Close()
		time.Sleep(time.Second)
		check(map[string]float64{"producers": 0, "producer_consumers": 0, "consumer_producers": 0})
	})
}

// The series of a stream are removed with its last producer and consumer, even if several nodes share a registry.
func TestSeriesAreRemovedWithStream(t *testing.T) {
	simulate(t, nodes(0), func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		for range 3 {
			net.Add(mosaik.WithMetrics(reg))
		}
		net.DiscoverAll(t.Context())
		series := func() (n int, sent float64) {
			all, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range all {
				for _, m := range f.GetMetric() {
					for _, l := range m.GetLabel() {
						if l.GetName() == "stream" {
							n++
						}
					}
					if f.GetName() == "mosaik_streams_producer_items_sent_total" {
						sent += m.GetCounter().GetValue()
					}
				}
			}
			return n, sent
		}
		one, two := produce[int](t, net.Node(0)), produce[int](t, net.Node(1))
		c, d := consume[int](t, net.Node(2)), consume[int](t, net.Node(2))
		within(t, 3*time.Second, "two producers", subscribed(c.When(), streams.AtLeast(2)))
		within(t, 3*time.Second, "two producers", subscribed(d.When(), streams.AtLeast(2)))
		send(t, one, 1, 2)
		send(t, two, 3)
		time.Sleep(time.Second)
		if n, sent := series(); n != 15 || sent != 6 {
			t.Errorf("%d series, %v items sent, want 15 for the stream and 6", n, sent)
		}
		one.Close()
		c.Close()
		if n, sent := series(); n != 15 || sent != 2 {
			t.Errorf("%d series, %v items sent, want 15 for the stream and 2", n, sent)
		}
		two.Close()
		if n, _ := series(); n != 5 {
			t.Errorf("%d series, want the 5 of the consumer", n)
		}
		net.Close(2) // while the consumer is still open
		d.Close()
		if n, _ := series(); n != 0 {
			t.Errorf("%d series are left", n)
		}
	})
}

// The metric rises only while a consumer blocks the producer without reading.
func TestStalledConsumerMetric(t *testing.T) {
	simulate(t, nodes(1), func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		p := produce[int](t, net.Add(mosaik.WithMetrics(reg)))
		net.DiscoverAll(t.Context())
		c := consume[int](t, net.Node(0))
		stalled := func() float64 {
			all, err := reg.Gather()
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range all {
				if f.GetName() == "mosaik_streams_producer_stalled_seconds" {
					return f.GetMetric()[0].GetGauge().GetValue()
				}
			}
			return -1
		}
		send(t, p, 0)
		time.Sleep(2 * time.Minute)
		if got := stalled(); got != 0 {
			t.Errorf("the metric is %v while the queue has room", got)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		sent := 1
		for p.Send(ctx, sent) == nil {
			sent++
		}
		if got := stalled(); got < 110 || got > 120 {
			t.Errorf("the metric is %v after two minutes", got)
		}
		for i := range sent {
			expect(t, c, i)
		}
		if got := stalled(); got != 0 {
			t.Errorf("the metric is %v after the consumer has resumed", got)
		}
	})
}
