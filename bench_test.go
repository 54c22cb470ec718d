//go:build unix

package mosaik_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	inner "github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// BenchmarkIdle measures the CPU time and traffic of an idle node. Each iteration takes a second, so run it with
// -benchtime 60x.
func BenchmarkIdle(b *testing.B) {
	for _, n := range []int{2, 10, 50} {
		b.Run(fmt.Sprintf("nodes=%d", n), func(b *testing.B) {
			reg := prometheus.NewRegistry()
			first := openUnregistered(b, "idle", mosaik.WithMetrics(reg))
			nodes := []*mosaik.Network{first}
			for len(nodes) < n {
				nodes = append(nodes, openUnregistered(b, "idle", mosaik.WithMetrics(reg), mosaik.WithBootstrap(first.Addr())))
			}
			for _, net := range nodes {
				waitFor(b, time.Minute, "all nodes discover each other", func() bool { return net.Discovery().Catalog().Len() == n-1 })
			}
			time.Sleep(5 * time.Second)
			cpu, sent := proctest.CPUTime(b), bytesSent(b, reg)
			start := time.Now()
			b.ResetTimer()
			for range b.N {
				time.Sleep(time.Second)
			}
			seconds := time.Since(start).Seconds()
			cpu, sent = proctest.CPUTime(b)-cpu, bytesSent(b, reg)-sent
			neighbors, conns := 0, 0
			for _, net := range nodes {
				neighbors += len(net.Discovery().Status().Neighbours)
				conns += len(inner.Of(net).Host.Peers())
			}
			b.ReportMetric(float64(cpu.Microseconds())/seconds/float64(n), "cpu-us/s/node")
			b.ReportMetric(sent/seconds/float64(n), "B/s/node")
			b.ReportMetric(float64(neighbors)/float64(n), "neighbors")
			b.ReportMetric(float64(conns)/float64(n), "connections")
		})
	}
}

func bytesSent(b *testing.B, reg *prometheus.Registry) (sum float64) {
	families, err := reg.Gather()
	if err != nil {
		b.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == "mosaik_network_sent_bytes_total" {
			for _, m := range f.GetMetric() {
				sum += m.GetCounter().GetValue()
			}
		}
	}
	return sum
}
