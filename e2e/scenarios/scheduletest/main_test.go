package scheduletest

import (
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	zones := must(os.MkdirTemp("", "zones")) // a time zone database in addition to the host's, which tests can change
	check(os.Setenv("ZONEINFO", zones))
	code := leak.Check(m.Run())
	check(os.RemoveAll(zones))
	os.Exit(code)
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// until sleeps until a time such as "3h10m" after the midnight at which a bubble starts.
func until(clock string) {
	time.Sleep(time.Until(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Add(must(time.ParseDuration(clock)))))
}

// cluster is a simulated network whose nodes have a replica of one queue.
type cluster struct {
	*testing.T
	sim        *testnet.Sim
	queues     []*jobs.Queue[string]
	registries []*prometheus.Registry

	mu  sync.Mutex // guards log
	log strings.Builder
}

// run runs a test with n voters, from a time as for until.
func run(t *testing.T, start string, n int, test func(*cluster), opts ...collections.Option) {
	synctest.Test(t, func(t *testing.T) {
		until(start)
		c := &cluster{T: t, sim: testnet.Simulated(t, 0)}
		for range n {
			c.add(append(opts, collections.ExpectMembers(n))...)
		}
		c.sim.WaitFor("all voters", func() bool { return c.metric(0, "groups_voters") == float64(n) })
		test(c)
	})
}

// add starts a node, and opens the queue on it.
func (c *cluster) add(opts ...collections.Option) {
	registry := prometheus.NewRegistry()
	node := c.sim.Add(mosaik.WithMetrics(registry), mosaik.WithLogger(slog.New(slog.NewTextHandler(c, nil))))
	c.sim.DiscoverAll(c.Context())
	c.queues, c.registries = append(c.queues, must(jobs.Open[string](node, "reports", opts...))), append(c.registries, registry)
}

// Write receives the logs of all nodes.
func (c *cluster) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(line)
}

func (c *cluster) logged(text string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Count(c.log.String(), text)
}

// metric returns the sum of a node's series with a name, without the prefix mosaik_.
func (c *cluster) metric(node int, name string) (sum float64) {
	for _, family := range must(c.registries[node].Gather()) {
		if family.GetName() == "mosaik_"+name {
			for _, m := range family.Metric {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// total adds a metric of the running nodes.
func (c *cluster) total(name string) (sum float64) {
	for _, node := range c.sim.Up() {
		sum += c.metric(node, name)
	}
	return sum
}

func (c *cluster) leader() (leader int) {
	c.sim.WaitFor("a leader", func() bool {
		for _, leader = range c.sim.Up() {
			if c.metric(leader, "groups_leads") > 0 {
				return true
			}
		}
		return false
	})
	return leader
}

func (c *cluster) expectTotal(name string, want float64) {
	c.Helper()
	if got := c.total("collections_" + name); got != want {
		c.Errorf("at %s, %s is %v, want %v", time.Now().UTC().Format(time.TimeOnly), name, got, want)
	}
}

// keys returns the keys of the queue's jobs, each with the time at which it was enqueued.
func (c *cluster) keys(node int) map[string]time.Time {
	all := make(map[string]time.Time)
	for job, err := range c.queues[node].Client().Jobs(c.Context()) {
		check(err)
		all[job.Entry.Key] = job.Enqueued
	}
	return all
}
