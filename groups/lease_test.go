package groups_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// With lease reads, the leader serves strong queries from its lease, followers do not, and all reads are current.
func TestLeaseReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		key := groups.RandomKey()
		var gs []*counterGroup
		var regs []*prometheus.Registry
		for i := range 3 {
			regs = append(regs, prometheus.NewRegistry())
			net.Add(mosaik.WithMetrics(regs[i]))
		}
		net.DiscoverAll(t.Context())
		for i := range 3 {
			gs = append(gs, join(t, net.Node(i), key, groups.WithLeaseReads(100*time.Millisecond)))
		}
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
		}
		sum := int64(0)
		for range 20 {
			for _, g := range gs {
				sum = must(t, time.Minute, "execute", func(ctx context.Context) (groups.Result[int64], error) { return g.Execute(ctx, 1) }).Value
				for _, reader := range gs {
					got := must(t, time.Minute, "query", func(ctx context.Context) (groups.Result[int64], error) {
						return reader.Query(ctx, struct{}{}, groups.Strong)
					})
					equal(t, "sum", got.Value, sum)
				}
				time.Sleep(100 * time.Millisecond)
			}
		}
		for i, g := range gs {
			if reads := metric(t, regs[i], "mosaik_groups_lease_reads_total"); g.IsLeader() && reads < 50 || !g.IsLeader() && reads > 0 {
				t.Errorf("node %d (leader: %v) served %v lease reads", i, g.IsLeader(), reads)
			}
		}
	})
}

// The clock error must be positive and at most half of the lease.
func TestLeaseReadsRejectInvalidClockError(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 1)
		for _, bad := range []time.Duration{-1, 0, 251 * time.Millisecond} {
			if _, err := groups.Join(net.Node(0), groups.RandomKey(), newCounter, groups.WithLeaseReads(bad)); err == nil {
				t.Errorf("clock error %v was accepted", bad)
			}
		}
	})
}

// A clock error below the minimum is raised to the minimum, with one warning.
func TestLeaseReadsRaiseSmallClockError(t *testing.T) {
	t.Parallel()
	for given, want := range map[time.Duration]int{time.Millisecond: 1, 99 * time.Millisecond: 1, 100 * time.Millisecond: 0, 250 * time.Millisecond: 0} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			var text []string
			net := testnet.Simulated(t, 1, testnet.Nodes(mosaik.WithLogger(slog.New(warnHandler{slog.DiscardHandler, &mu, &text}))))
			key := groups.RandomKey()
			for range 2 {
				join(t, net.Node(0), key, groups.WithLeaseReads(given))
			}
			synctest.Wait() // The log is written asynchronously.
			mu.Lock()
			if len(text) != want {
				t.Errorf("clock error %v: warnings %q", given, text)
			}
			mu.Unlock()
		})
	}
}
