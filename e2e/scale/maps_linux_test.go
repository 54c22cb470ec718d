package scale

import (
	"flag"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/testnet"
)

// scrapeInterval is the time between two scrapes of each node's metrics, and the length of each idle phase.
var scrapeInterval = flag.Duration("scale.idle", 15*time.Second, "length of an idle phase")

// BenchmarkManyMaps opens many maps on three nodes with aggregated metrics. It then measures the CPU time of each idle
// node, also while one node is down. On disk, that node stays a member of all groups. Run it with -benchtime 1x.
func BenchmarkManyMaps(b *testing.B) {
	for _, storage := range []string{"memory", "disk"} {
		for _, count := range []int{1000, 10000} {
			b.Run(fmt.Sprint(storage, "/", count), func(b *testing.B) { measureManyMaps(b, storage == "disk", count) })
		}
	}
}

func measureManyMaps(b *testing.B, durable bool, count int) {
	var registries []*prometheus.Registry
	c := startCluster(b, durable, func() []mosaik.Option {
		registries = append(registries, prometheus.NewRegistry())
		return []mosaik.Option{mosaik.WithMetrics(registries[len(registries)-1]), mosaik.WithAggregatedMetrics()}
	})
	// gauge returns the lowest value of an aggregated gauge among the running nodes.
	gauge := func(name string) float64 {
		var values []float64
		for _, i := range c.Up() {
			for _, family := range must(registries[i].Gather()) {
				if family.GetName() == "mosaik_groups_"+name {
					values = append(values, family.GetMetric()[0].GetGauge().GetValue())
				}
			}
		}
		return slices.Min(values)
	}
	handles := make([][]*collections.Map[string, int], members) // by node
	// awaitLeaders waits until every map has one of the running nodes as its leader, and at least the given voters.
	awaitLeaders := func(voters int) {
		for _, i := range c.Up() {
			for _, m := range handles[i] {
				c.WaitFor("a leader", func() bool {
					g := m.Status().Group
					return g.Online && g.Voters >= voters && slices.Contains(c.Up(), c.IndexOf(g.Leader))
				})
			}
		}
	}
	idleShare := func() float64 {
		ticker := time.NewTicker(2 * time.Second)
		defer ticker.Stop()
		c.WaitFor("all groups are idle", func() bool { <-ticker.C; return gauge("resting") == float64(count) })
		debug.FreeOSMemory() // the periodic collection would otherwise fall into some runs only
		cpu, start := proctest.CPUTime(b), time.Now()
		time.Sleep(*scrapeInterval)
		gauge("resting")
		return 100 * float64(proctest.CPUTime(b)-cpu) / float64(time.Since(start)) / float64(len(c.Up()))
	}

	goroutines, heap, cpu, start := runtime.NumGoroutine(), liveHeap(), proctest.CPUTime(b), time.Now()
	for i := range count {
		for n, net := range c.Nodes() {
			handles[n] = append(handles[n], must(collections.NewMap[string, int](net, fmt.Sprint("m", i), collections.ExpectMembers(members))))
		}
	}
	awaitLeaders(members)
	b.ReportMetric(time.Since(start).Seconds(), "open-s")
	b.ReportMetric((proctest.CPUTime(b)-cpu).Seconds()/members, "open-cpu-s/node")
	b.ReportMetric(idleShare(), "idle-%core")
	b.ReportMetric(float64(runtime.NumGoroutine()-goroutines), "goroutines")
	b.ReportMetric((liveHeap()-heap)/1024/float64(members*count), "KiB/map")

	c.Kill(0)
	start = time.Now()
	awaitLeaders(members - 1)
	b.ReportMetric(time.Since(start).Seconds(), "failover-s")
	time.Sleep(12 * time.Second) // the leaders wake once more, when the lost member is due for replacement
	b.ReportMetric(idleShare(), "one-down-%core")
	b.ReportMetric(0, "ns/op")
}

// A busy log changes the shares of all logs in its store. That must not keep groups with small logs awake for the ten seconds in
// which they count as busy too.
func TestSmallGroupQuiescesBesideBusyGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, registry := must(pebble.Open(t.TempDir())), prometheus.NewRegistry()
		t.Cleanup(func() { store.Close() })
		net := testnet.Simulated(t, 0).Add(mosaik.WithStorage(store), mosaik.WithMetrics(registry), mosaik.WithAggregatedMetrics())
		var maps []*collections.Map[int, int]
		for i := range 3 {
			maps = append(maps, must(collections.NewMap[int, int](net, fmt.Sprint("m", i), collections.ExpectMembers(1))))
		}
		must(maps[0].Put(t.Context(), 0, 0))
		for i := range 20 {
			must(maps[1+i%2].Put(t.Context(), i, 0))
			time.Sleep(250 * time.Millisecond)
		}
		resting := 0.0
		for _, family := range must(registry.Gather()) {
			if family.GetName() == "mosaik_groups_resting" {
				resting = family.GetMetric()[0].GetGauge().GetValue()
			}
		}
		if resting != 1 {
			t.Errorf("%v groups are quiescent, want 1", resting)
		}
	})
}
