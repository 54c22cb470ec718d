//go:build unix

package groups_test

import (
	"context"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// fleet is a set of nodes that are all members of many groups.
type fleet struct {
	t       testing.TB
	net     *testnet.Net
	regs    []*prometheus.Registry
	handles [][]*counterGroup // indexed by group, then by node
}

// newFleet starts the nodes, without any groups.
func newFleet(t testing.TB, nodes int) *fleet {
	t.Helper()
	f := &fleet{t: t, net: testnet.Loopback(t, 0, testnet.Patience(3*time.Minute))}
	for range nodes {
		reg := prometheus.NewRegistry()
		f.net.Add(mosaik.WithMetrics(reg))
		f.regs = append(f.regs, reg)
	}
	f.net.DiscoverAll(t.Context())
	return f
}

// join makes all nodes members of n more groups, and waits until all of them vote.
func (f *fleet) join(n int, opts ...groups.Option) {
	f.t.Helper()
	for range n {
		key := groups.RandomKey()
		var team []*counterGroup
		for _, node := range f.net.Nodes() {
			team = append(team, join(f.t, node, key, opts...))
		}
		f.handles = append(f.handles, team)
	}
	f.waitForVoters()
}

// waitForVoters waits until all members of all groups are online and vote.
func (f *fleet) waitForVoters() {
	f.t.Helper()
	f.net.WaitFor("all groups are complete", func() bool {
		for _, team := range f.handles {
			for _, g := range team {
				if st := g.Status(); !st.Online || st.Voters != len(team) {
					return false
				}
			}
		}
		return true
	})
}

// sum adds up all series of a metric, over all nodes.
func (f *fleet) sum(name string) (total float64) {
	f.t.Helper()
	for _, reg := range f.regs {
		families, err := reg.Gather()
		if err != nil {
			f.t.Fatal(err)
		}
		for _, fam := range families {
			if fam.GetName() == name {
				for _, m := range fam.GetMetric() {
					total += m.GetCounter().GetValue() + m.GetGauge().GetValue()
				}
			}
		}
	}
	return total
}

// usage is a sample of the resources that the process has used.
type usage struct {
	at       time.Time
	cpu      time.Duration
	messages float64
}

func (f *fleet) sample() usage {
	u := usage{messages: f.sum("mosaik_groups_messages_sent_total") + f.sum("mosaik_groups_pulse_frames_sent_total")}
	u.at, u.cpu = time.Now(), f.cpu()
	return u
}

// cpu returns the processor time of the process.
func (f *fleet) cpu() time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		f.t.Fatal(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// rates returns the share of a core and the messages per second, per node, since an earlier sample.
func (f *fleet) rates(since usage) (core, messages float64) {
	cpu, took, nodes := f.cpu()-since.cpu, time.Since(since.at).Seconds(), float64(f.net.Len())
	return cpu.Seconds() / took / nodes, (f.sample().messages - since.messages) / took / nodes
}

// liveBytes returns the size of the live heap and the stacks.
func liveBytes() uint64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc + m.StackInuse
}

// Idle groups are cheap: they need no goroutines, few messages and little memory.
//
// The test runs on sockets, because it measures resources.
func TestManyGroups(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	const nodes = 3
	maxKiB := tier.Pick(30.0, 30.0, 20.0)
	count, span := 100, time.Second
	if tier.Current() == tier.Long {
		count, span = 1000, 30*time.Second
	}
	f := newFleet(t, nodes)
	f.join(1, longCallTimeout)
	goroutines, memory := runtime.NumGoroutine(), liveBytes()
	started := time.Now()
	f.join(count-1, longCallTimeout)
	t.Logf("%d groups on %d nodes came up in %v", count, nodes, time.Since(started).Round(time.Millisecond))
	f.net.WaitFor("all groups are idle", func() bool { return int(f.sum("mosaik_groups_resting")) == nodes*count })

	var before usage
	var core, messages, each float64
	var more int
	for started := time.Now(); ; { // retry, because a busy host can cause a brief burst of work
		before = f.sample()
		time.Sleep(span)
		core, messages = f.rates(before)
		more = runtime.NumGoroutine() - goroutines
		each = float64(liveBytes()-memory) / float64(nodes*(count-1))
		if messages <= float64(count) && more <= 100 && each/1024 <= maxKiB || time.Since(started) > longTimeout {
			break
		}
	}
	t.Logf("idle: %.2f %% of a core and %.0f messages/s per node; %.1f KiB per group and node; %d goroutines more than with one group",
		core*100, messages, each/1024, more)
	if upper := float64(count); messages > upper {
		t.Errorf("%.0f messages/s per node while all is idle, want at most %.0f", messages, upper)
	}
	if each/1024 > maxKiB {
		t.Errorf("%.1f KiB per group and node", each/1024)
	}
	if more > 100 {
		t.Errorf("%d goroutines more than with one group", more)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan int, 1)
	go func() {
		n := 0
		defer func() { done <- n }()
		tick := time.NewTicker(time.Second / time.Duration(count)) // ten commands per second for each active group
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			team := f.handles[i%(count/10)]
			if _, err := team[i%nodes].Execute(context.Background(), 1); err != nil {
				t.Error(err)
				return
			}
			n++
		}
	}()
	before = f.sample()
	time.Sleep(span)
	core, messages = f.rates(before)
	cancel()
	t.Logf("one in ten active, %.0f commands/s in all: %.2f %% of a core and %.0f messages/s per node",
		float64(<-done)/span.Seconds(), core*100, messages)

	f.net.Kill(0)
	started = time.Now()
	led := func() bool {
		for _, team := range f.handles {
			for _, g := range team[1:] {
				if leader, ok := g.Leader(); !ok || leader == f.net.Node(0).ID() || !g.Status().Online {
					return false
				}
			}
		}
		return true
	}
	f.net.WaitFor("all groups have a leader again", led)
	t.Logf("%v after one node was killed all groups had a leader among the others", time.Since(started).Round(time.Millisecond))
	for _, i := range f.net.Up() {
		f.net.Kill(i) // avoids the cost of two thousand graceful departures
	}
}
