package pebble_test

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/streams"
)

// All metric names of a node with a store pass promtool's linter, and user-defined names appear as labels.
//
// The test runs on sockets to include the metrics of the real transport.
func TestMetricNames(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	store, err := pebble.Open(t.TempDir(), pebble.WithMetrics(reg))
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	net, err := mosaik.New(t.Context(), "metric names", mosaik.WithMetrics(reg), mosaik.WithStorage(store))
	if err != nil {
		t.Fatal(err)
	}
	defer net.Close()
	group, err := groups.Join(net, groups.RandomKey(), func() *adder { return new(adder) }, groups.WithName("tallies"), fastBootstrap)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := group.Execute(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if _, err := streams.Produce[int](net, streams.Named("ticks")); err != nil {
		t.Fatal(err)
	}
	problems, err := testutil.GatherAndLint(reg)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	seen := make(map[string]bool)
	for _, f := range families {
		part, _, _ := strings.Cut(strings.TrimPrefix(f.GetName(), "mosaik_"), "_")
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				seen[part+" "+l.GetName()+" "+l.GetValue()] = true
			}
		}
	}
	for _, want := range []string{
		"network network metric names", "discovery network metric names", "groups group tallies", "streams stream ticks",
		"node network metric names", "node node_id " + net.ID().Short(), "node reach host",
	} {
		if !seen[want] {
			t.Errorf("no series of %s", want)
		}
	}
}
