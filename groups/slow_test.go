package groups_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// gatedCounter is a counter that blocks until gate is closed, in Apply for a negative amount and in Query if
// slowQuery is set.
type gatedCounter struct {
	counter
	entered, gate chan struct{}
	slowQuery     bool
}

func (*gatedCounter) Signature() id.ID { return id.Of("groups test gatedCounter v1") }

func (c *gatedCounter) wait() {
	c.entered <- struct{}{}
	<-c.gate
}

func (c *gatedCounter) Apply(ctx groups.ApplyContext, amount int64) int64 {
	if amount < 0 {
		c.wait()
	}
	return c.counter.Apply(ctx, amount)
}

func (c *gatedCounter) Query(struct{}) int64 {
	if c.slowQuery {
		c.wait()
	}
	return c.sum
}

// joinGated starts a single-member group with a gatedCounter.
func joinGated(t *testing.T, opts ...groups.Option) (*counterGroup, *gatedCounter) {
	t.Helper()
	return joinGatedOn(t, vtime.Net(t, 1), opts...)
}

func joinGatedOn(t *testing.T, net *testnet.Net, opts ...groups.Option) (*counterGroup, *gatedCounter) {
	t.Helper()
	s := &gatedCounter{entered: make(chan struct{}, 16), gate: make(chan struct{})}
	g, err := groups.Join(net.Node(0), groups.RandomKey(), func() *gatedCounter { return s }, opts...)
	if err != nil {
		t.Fatal(err)
	}
	within(t, bootstrapTimeout(), "online", g.When().Online)
	return g, s
}

// A weak or strong query that waits for a slow Apply fails when its context is done. Queries work again afterwards.
func TestBlockedQueryHonorsContext(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g, s := joinGated(t, fastConsensus)
		if _, err := g.Execute(t.Context(), 5); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() {
			_, err := g.Execute(t.Context(), -2)
			done <- err
		}()
		<-s.entered
		for _, c := range []groups.Consistency{groups.Weak, groups.Strong} {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			_, err := g.Query(ctx, struct{}{}, c)
			cancel()
			wantError(t, err, context.DeadlineExceeded, groups.ErrNotApplied)
			if errors.Is(err, groups.ErrOutcomeUnknown) {
				t.Errorf("the error wraps both outcomes: %v", err)
			}
		}
		// A query without a deadline returns once the command is applied.
		read := make(chan groups.Result[int64], 1)
		go func() {
			res, err := g.Query(t.Context(), struct{}{}, groups.Weak)
			if err != nil {
				t.Error(err)
			}
			read <- res
		}()
		close(s.gate)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if res := <-read; res != (groups.Result[int64]{Value: 3, Index: 2}) {
			t.Errorf("got %v", res)
		}
	})
}

// A query that waits for the state machine fails when the group is closed.
func TestBlockedQueryFailsOnClose(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		g, s := joinGated(t, fastConsensus)
		done := make(chan error, 2)
		go func() {
			_, err := g.Execute(t.Context(), -1)
			done <- err
		}()
		<-s.entered
		go func() {
			_, err := g.Query(t.Context(), struct{}{}, groups.Weak)
			done <- err
		}()
		closed := make(chan error, 1)
		go func() { closed <- g.Close() }()
		wantError(t, <-done, groups.ErrClosed)
		wantError(t, <-done, groups.ErrClosed)
		wantError(t, <-closed, groups.ErrMachineBusy)
		close(s.gate)
	})
}

// While Apply hangs or is blocked by a query, the status and the errors of waiting calls report it.
//
// The test runs in real time, because a blocked Apply waits for a mutex, which stops a virtual clock.
func TestSlowStateMachineIsReported(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	for _, tc := range []struct {
		name, want string
		hang       func(context.Context, *counterGroup)
	}{
		{"apply", "the state machine has been applying command 1 for ", func(ctx context.Context, g *counterGroup) { g.Execute(ctx, -1) }},
		{"query", "queries of the state machine have blocked command 1 for ", func(ctx context.Context, g *counterGroup) { g.Query(ctx, struct{}{}, groups.Weak) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			log, reg := new(logBuffer), prometheus.NewRegistry()
			net := testnet.Loopback(t, 0)
			net.Add(mosaik.WithLogger(log.logger()), mosaik.WithMetrics(reg))
			g, s := joinGatedOn(t, net, fastConsensus)
			s.slowQuery = tc.name == "query"
			if note := g.Status().Note; note != "" {
				t.Errorf("at first: %s", note)
			}
			var wg sync.WaitGroup
			wg.Go(func() { tc.hang(t.Context(), g) })
			<-s.entered
			wg.Go(func() { g.Execute(t.Context(), 1) })
			eventually(t, "a note", func() bool { return strings.Contains(g.Status().Note, tc.want) })
			if seconds := metric(t, reg, "mosaik_groups_machine_slow_seconds"); seconds < 5 {
				t.Errorf("the metric is %v s", seconds)
			}
			if n := log.count(`"level":"WARN"`, "the state machine is slow", strings.TrimSuffix(tc.want, " for ")); n != 1 {
				t.Errorf("%d warnings", n)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			_, err := g.Execute(ctx, 1)
			wantError(t, err, context.DeadlineExceeded)
			if !strings.Contains(err.Error(), tc.want) {
				t.Errorf("execute: %v", err)
			}
			if err := g.When().Committed().Reaches(ctx, 100); !strings.Contains(err.Error(), tc.want) {
				t.Errorf("wait: %v", err)
			}
			close(s.gate)
			wg.Wait()
			eventually(t, "the note is cleared", func() bool { return g.Status().Note == "" })
			equal(t, "metric at the end", metric(t, reg, "mosaik_groups_machine_slow_seconds"), 0)
		})
	}
}

// The metrics show which member is the leader, and how far a member with a slow state machine lags.
func TestLagMetric(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key := vtime.Net(t, 0), groups.RandomKey()
		gates := [2]chan struct{}{make(chan struct{}), make(chan struct{})}
		close(gates[0]) // only the second member is slow
		var regs [2]*prometheus.Registry
		var members [2]*counterGroup
		const calls = 10
		entered := make(chan struct{}, len(members)*calls)
		for i := range members {
			regs[i] = prometheus.NewRegistry()
			net.Add(mosaik.WithMetrics(regs[i]))
			net.DiscoverAll(t.Context())
			g, err := groups.Join(net.Node(i), key, func() *gatedCounter { return &gatedCounter{entered: entered, gate: gates[i]} }, fastConsensus)
			if err != nil {
				t.Fatal(err)
			}
			members[i] = g
			within(t, bootstrapTimeout(), "online", g.When().Online)
		}
		series := func(i int, name string) float64 { return metric(t, regs[i], "mosaik_groups_"+name) }
		eventually(t, "one leader in the metrics", func() bool { return series(0, "leads") == 1 && series(1, "leads") == 0 })
		for range calls {
			if _, err := members[0].Execute(t.Context(), -1); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "the second member lags", func() bool { return series(1, "entries_behind") >= calls })
		equal(t, "lag of the leader", series(0, "entries_behind"), 0)
		close(gates[1])
		eventually(t, "the second member catches up", func() bool { return series(1, "entries_behind") == 0 })
	})
}
