package groups_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) {
	if name := os.Getenv(memberEnv); name != "" {
		if err := runChildMember(name); err != nil {
			panic(err)
		}
		return
	}
	parallel.Tests(12)
	tier.RelaxGC()
	os.Exit(leak.Check(isolate.Run(m)))
}

// counter is the state machine of most tests. Commands are amounts, and results are the running sum.
type counter struct{ sum int64 }

func newCounter() *counter { return new(counter) }

func (*counter) Signature() id.ID { return id.Of("groups test counter v1") }

func (c *counter) Apply(_ groups.ApplyContext, amount int64) int64 {
	c.sum += amount
	return c.sum
}

func (c *counter) Query(struct{}) int64 { return c.sum }

type counterGroup = groups.Group[int64, struct{}, int64]

// Tests in real time wait for up to longTimeout, because a busy host can be slow. Tests in virtual time use the strict
// timeouts.
const (
	longTimeout  = time.Minute
	shortTimeout = 2 * time.Second

	// simBootstrapTimeout is twice the sum of the default bootstrap delay, election timeout and heartbeat interval.
	simBootstrapTimeout = 2 * (3*time.Second + 2*time.Second + 500*time.Millisecond)
)

// scaledTimeout returns strict in virtual time, and longTimeout in real time.
func scaledTimeout(strict time.Duration) time.Duration {
	if vtime.Active() {
		return strict
	}
	return longTimeout
}

// bootstrapTimeout returns the maximum time that a group may take to go online.
func bootstrapTimeout() time.Duration { return scaledTimeout(simBootstrapTimeout) }

// longCallTimeout makes calls wait longer for a leader than the default.
var longCallTimeout = groups.WithConsensus(groups.Consensus{Patience: longTimeout})

// shortBootstrap is like longCallTimeout, and also shortens the bootstrap delay.
var shortBootstrap = groups.WithConsensus(groups.Consensus{BootstrapDelay: 200 * time.Millisecond, Patience: longTimeout})

// fastConsensus makes a group bootstrap and elect leaders faster than the defaults.
var fastConsensus = groups.WithConsensus(groups.Consensus{
	Heartbeat: 100 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond, BootstrapDelay: 200 * time.Millisecond,
	Patience: longTimeout,
})

// join joins a counter group on a node, and fails the test on error.
func join(t testing.TB, net *mosaik.Network, key groups.Key, opts ...groups.Option) *counterGroup {
	t.Helper()
	g, err := groups.Join(net, key, newCounter, opts...)
	if err != nil {
		t.Fatalf("join: %v", err)
	}
	return g
}

// startGroup starts n nodes and waits until all are online members of one group.
func startGroup(t testing.TB, n int, opts ...groups.Option) (*testnet.Net, []*counterGroup) {
	t.Helper()
	return startGroupWithKey(t, n, groups.RandomKey(), opts...)
}

// startGroupWithKey is like startGroup with the given key.
func startGroupWithKey(t testing.TB, n int, key groups.Key, opts ...groups.Option) (*testnet.Net, []*counterGroup) {
	t.Helper()
	net := vtime.Net(t, n)
	connectAll(t, net)
	gs := make([]*counterGroup, n)
	for i := range n {
		gs[i] = join(t, net.Node(i), key, opts...)
	}
	for _, g := range gs {
		within(t, bootstrapTimeout(), "online", g.When().Online)
	}
	return net, gs
}

// waitForMembership waits until every member sees all members and the expected number of voters.
func waitForMembership(t testing.TB, gs []*counterGroup) {
	t.Helper()
	deadline := time.Now().Add(scaledTimeout(20 * time.Second))
	want := len(gs)
	if want > 2 && want%2 == 0 {
		want--
	}
	for _, g := range gs {
		for st := g.Status(); len(st.Members) != len(gs) || st.Voters != min(want, 5); st = g.Status() {
			if time.Now().After(deadline) {
				t.Fatalf("the membership did not converge:\n%v", st)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// within fails the test unless wait succeeds within d.
func within(t testing.TB, d time.Duration, what string, wait func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := wait(ctx); err != nil {
		t.Fatalf("%s within %v: %v", what, d, err)
	}
}

// must is like within for a call that returns a value.
func must[R any](t testing.TB, d time.Duration, what string, call func(context.Context) (R, error)) R {
	t.Helper()
	var r R
	within(t, d, what, func(ctx context.Context) (err error) {
		r, err = call(ctx)
		return err
	})
	return r
}

func execute(t testing.TB, g *counterGroup, amount int64) groups.Result[int64] {
	t.Helper()
	return must(t, scaledTimeout(shortTimeout), "execute", func(ctx context.Context) (groups.Result[int64], error) {
		return g.Execute(ctx, amount)
	})
}

func query(t testing.TB, g *counterGroup, c groups.Consistency) groups.Result[int64] {
	t.Helper()
	return must(t, scaledTimeout(shortTimeout), c.String()+" query", func(ctx context.Context) (groups.Result[int64], error) {
		return g.Query(ctx, struct{}{}, c)
	})
}

func waitForIndex(t testing.TB, g *counterGroup, i groups.Index) {
	t.Helper()
	within(t, scaledTimeout(shortTimeout), "commit", func(ctx context.Context) error { return g.When().Committed().Reaches(ctx, i) })
}

func equal[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func wantError(t testing.TB, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("got error %v, want %v", err, target)
		}
	}
}

// ctxArg binds the argument of call, so that the call can be passed to within.
func ctxArg[A any](call func(context.Context, A) error, a A) func(context.Context) error {
	return func(ctx context.Context) error { return call(ctx, a) }
}
