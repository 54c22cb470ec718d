package jobs_test

import (
	"context"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

// must panics if err is not nil.
func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// cluster has a queue with one replica on node 0, and a client of it on node 1.
type cluster struct {
	*testnet.Sim
	server, client *jobs.Queue[string]
}

func withCluster(t *testing.T, test func(*testing.T, cluster), opts ...collections.Option) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		defer time.AfterFunc(10*time.Minute, func() { panic(t.Name() + " does not finish") }).Stop()
		opts = append(opts, collections.ExpectMembers(1))
		test(t, cluster{net, must(jobs.Open[string](net.Node(0), "q", opts...)), must(jobs.Connect[string](net.Node(1), "q", opts...))})
	})
}

// onServerAndClient runs a test for the queue of Open and for the queue of Connect.
func onServerAndClient(t *testing.T, test func(*testing.T, cluster, *jobs.Queue[string]), opts ...collections.Option) {
	t.Run("Open", func(t *testing.T) { withCluster(t, func(t *testing.T, c cluster) { test(t, c, c.server) }, opts...) })
	t.Run("Connect", func(t *testing.T) { withCluster(t, func(t *testing.T, c cluster) { test(t, c, c.client) }, opts...) })
}

// startPool runs a pool until the test ends.
func startPool(t *testing.T, q *jobs.Queue[string], workers int, handle func(context.Context, *jobs.Job[string]) error) {
	done := make(chan error)
	go func() { done <- q.Run(t.Context(), jobs.Pool{Workers: workers}, handle) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
}

// awaitFinished waits until the queue has completed and failed the given numbers of jobs.
func (c cluster) awaitFinished(ctx context.Context, completed uint64, failed int) {
	c.WaitFor("the jobs", func() bool {
		stats := must(c.client.Stats(ctx))
		return stats.Completed == completed && stats.Failed == failed
	})
}
