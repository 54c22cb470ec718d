package collections_test

import (
	"bytes"
	"fmt"
	"maps"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// Idle maps need no goroutines, and still remove entries that expire later. With aggregated metrics, they share their series.
// The test is not parallel, because it counts the goroutines of the process.
func TestIdleMaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 20
		reg := prometheus.NewRegistry()
		net := testnet.Simulated(t, 1, testnet.Nodes(mosaik.WithMetrics(reg), mosaik.WithAggregatedMetrics()))
		var m *collections.Map[int, int]
		for i := range count {
			m = must(collections.NewMap[int, int](net.Node(0), fmt.Sprint("m", i), collections.ExpectMembers(1)))
			must(m.Put(t.Context(), 1, 1))
		}
		goroutines := func() int {
			time.Sleep(5 * time.Second)
			synctest.Wait()
			stacks := make([]byte, 1<<20)
			return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("member.(*maintainer).run("))
		}
		if n := goroutines(); n > 0 {
			t.Errorf("%d goroutines for idle maps", n)
		}
		must(m.Put(t.Context(), 2, 2, collections.TTL(7*time.Second)))
		if n := goroutines(); n != 1 {
			t.Errorf("%d goroutines for one map with an entry that expires", n)
		}
		if n := goroutines(); n > 0 {
			t.Errorf("%d goroutines after the entry has expired", n)
		}

		must(collections.NewMapReader[int, int](net.Node(0), "offline"))
		synctest.Wait()
		want := map[string]float64{"mosaik_collections_elements": count, "mosaik_groups_leads": count, "mosaik_groups_online": 0, "mosaik_groups_voters": 1}
		got := make(map[string]float64)
		for _, family := range must(reg.Gather()) {
			if _, ok := want[family.GetName()]; ok && len(family.GetMetric()) == 1 {
				got[family.GetName()] = family.GetMetric()[0].GetGauge().GetValue()
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("the metrics with one series are %v, want %v", got, want)
		}

		counters := func() (sum float64) {
			for _, family := range must(reg.Gather()) {
				switch family.GetName() {
				case "mosaik_groups_calls_total", "mosaik_groups_commands_applied_total", "mosaik_collections_writes_total":
					for _, series := range family.GetMetric() {
						sum += series.GetCounter().GetValue()
					}
				}
			}
			return sum
		}
		before := counters()
		m.Close()
		if counters() != before {
			t.Errorf("closing a map has changed the counters from %v to %v", before, counters())
		}
	})
}
