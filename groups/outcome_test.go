package groups_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// simulated runs fn in virtual time on n simulated nodes that have discovered each other.
func simulated(t *testing.T, n int, fn func(*testing.T, *testnet.Sim)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, n)
		net.DiscoverAll(t.Context())
		fn(t, net)
	})
}

// joinAll joins a counter group on every node and waits until the membership has converged.
func joinAll(t *testing.T, net *testnet.Net, key groups.Key, opts ...groups.Option) []*counterGroup {
	t.Helper()
	var gs []*counterGroup
	for _, node := range net.Nodes() {
		gs = append(gs, join(t, node, key, opts...))
	}
	for _, g := range gs {
		within(t, time.Minute, "online", g.When().Online)
	}
	waitForMembership(t, gs)
	return gs
}

func leaderOf(t testing.TB, gs []*counterGroup) (leader int) {
	t.Helper()
	for i, g := range gs {
		if g.IsLeader() {
			return i
		}
	}
	t.Fatal("no member leads")
	return -1
}

// A call on a group without a leader fails with ErrNotApplied, whether it times out or is canceled.
//
// defects: 12
func TestOutcomeWithoutLeader(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		g := join(t, net.Node(0), groups.RandomKey(), groups.ExpectMembers(3)) // never bootstraps
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		_, err := g.Execute(ctx, 1)
		wantError(t, err, groups.ErrNotApplied, context.DeadlineExceeded)
		if errors.Is(err, groups.ErrOutcomeUnknown) || errors.Is(err, groups.ErrOffline) {
			t.Errorf("got %v", err)
		}

		started := time.Now()
		_, err = g.Execute(t.Context(), 1)
		wantError(t, err, groups.ErrNotApplied, groups.ErrOffline)
		if took := time.Since(started); took < 9*time.Second || took > 12*time.Second {
			t.Errorf("the call failed after %v, want about 10s", took)
		}
		if !strings.Contains(err.Error(), g.Status().Reason) || g.Status().Reason == "" {
			t.Errorf("the error does not contain the reason: %v", err)
		}
		_, err = g.Query(t.Context(), struct{}{}, groups.Strong)
		wantError(t, err, groups.ErrOffline)
		if res, err := g.Query(t.Context(), struct{}{}, groups.Weak); err != nil || res.Value != 0 {
			t.Errorf("weak query offline: %v, %v", res, err)
		}

		cause := errors.New("the user went away")
		ctx2, cancel2 := context.WithCancelCause(t.Context())
		cancel2(cause)
		_, err = g.Feed(ctx2, 1)
		wantError(t, err, groups.ErrNotApplied, cause)
	})
}

// A call that was sent to a leader that cannot commit has an unknown outcome, and takes effect at most once.
//
// defects: 12
func TestOutcomeUnknown(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		gs := joinAll(t, net.Net, groups.RandomKey())
		l := leaderOf(t, gs)
		net.Isolate(l)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := gs[l].Execute(ctx, 1)
		wantError(t, err, groups.ErrOutcomeUnknown, context.DeadlineExceeded)
		if errors.Is(err, groups.ErrNotApplied) {
			t.Errorf("got %v", err)
		}
		other := gs[(l+1)%3]
		within(t, 30*time.Second, "another leader", func(ctx context.Context) error {
			_, err := other.Execute(ctx, 10)
			return err
		})
		net.Heal()
		within(t, time.Minute, "the old leader is back", gs[l].When().Online)
		within(t, time.Minute, "the old leader accepts commands", func(ctx context.Context) error {
			_, err := gs[l].Execute(ctx, 100)
			return err
		})
		sum := must(t, time.Minute, "strong read", func(ctx context.Context) (groups.Result[int64], error) {
			return other.Query(ctx, struct{}{}, groups.Strong)
		}).Value
		if sum != 110 && sum != 111 {
			t.Errorf("sum %d: the command of unknown outcome was applied %d times", sum, sum-110)
		}
	})
}

// Invalid calls fail immediately and are not applied.
func TestInvalidCallsAreRejected(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		g := join(t, net.Node(0), groups.RandomKey())
		_, err := g.ExecuteMany(t.Context())
		wantError(t, err, groups.ErrNoCommands, groups.ErrNotApplied)
		_, err = g.FeedMany(t.Context())
		wantError(t, err, groups.ErrNoCommands, groups.ErrNotApplied)
		_, err = g.ExecuteMany(t.Context(), make([]int64, groups.MaxCallBytes)...)
		wantError(t, err, groups.ErrTooLarge, groups.ErrNotApplied)
		_, err = g.Query(t.Context(), struct{}{}, 7)
		wantError(t, err, groups.ErrNotApplied)
	})
}

// Close fails all pending and later calls on the handle with ErrClosed.
//
// defects: 12, 72
func TestCloseFailsWaiters(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		g := join(t, net.Node(0), groups.RandomKey(), groups.ExpectMembers(3))
		ctx := t.Context()
		waits := map[string]func() error{
			"execute":  func() error { _, err := g.Execute(ctx, 1); return err },
			"feed":     func() error { _, err := g.FeedMany(ctx, 1, 2); return err },
			"strong":   func() error { _, err := g.Query(ctx, struct{}{}, groups.Strong); return err },
			"online":   func() error { return g.When().Online(ctx) },
			"leader":   func() error { _, err := g.When().LeaderElected(ctx); return err },
			"reaches":  func() error { return g.When().Committed().Reaches(ctx, 5) },
			"changed":  func() error { _, err := g.When().Committed().Changed(ctx); return err },
			"reverted": func() error { _, err := g.When().Committed().Reverted(ctx); return err },
		}
		ended := make(chan string, len(waits))
		for name, wait := range waits {
			go func() {
				err := wait()
				if !errors.Is(err, groups.ErrClosed) {
					t.Errorf("%s returned %v", name, err)
				}
				ended <- name
			}()
		}
		events := make(chan struct{})
		evs := g.Events(ctx)
		go func() {
			defer close(events)
			for range evs {
			}
		}()
		synctest.Wait()
		if err := g.Close(); err != nil {
			t.Fatal(err)
		}
		for range waits {
			<-ended
		}
		<-events
		for name, wait := range waits {
			if err := wait(); !errors.Is(err, groups.ErrClosed) {
				t.Errorf("%s on a closed handle: %v", name, err)
			}
		}
		if _, err := g.Query(ctx, struct{}{}, groups.Weak); !errors.Is(err, groups.ErrClosed) {
			t.Errorf("weak query on a closed handle: %v", err)
		}
		if err := g.Close(); err != nil {
			t.Fatal(err)
		}
		net.Close(0)
		if _, err := groups.Join(net.Node(0), groups.RandomKey(), newCounter); !errors.Is(err, groups.ErrClosed) {
			t.Errorf("join on a closed network: %v", err)
		}
	})
}

// panicCounter is a counter whose Apply panics if the amount is 13.
type panicCounter struct{ counter }

func newPanicCounter() *panicCounter { return new(panicCounter) }

func (c *panicCounter) Apply(ctx groups.ApplyContext, amount int64) int64 {
	if amount == 13 {
		panic("unlucky")
	}
	return c.counter.Apply(ctx, amount)
}

// A panic in Apply fails the group on that node, and does not affect the rest of the program.
//
// defects: 25, 32
func TestPanicInApply(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		bad, err := groups.Join(net.Node(0), groups.RandomKey(), newPanicCounter)
		if err != nil {
			t.Fatal(err)
		}
		good := join(t, net.Node(0), groups.RandomKey())
		within(t, time.Minute, "online", bad.When().Online)
		if _, err := bad.Execute(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		_, err = bad.Execute(t.Context(), 13)
		wantError(t, err, groups.ErrOutcomeUnknown)
		p, ok := errors.AsType[*groups.PanicError](err)
		if !ok || p.Value != "unlucky" || !strings.Contains(string(p.Stack), "panicCounter") {
			t.Fatalf("got %v", err)
		}
		_, err = bad.Execute(t.Context(), 1)
		wantError(t, err, groups.ErrNotApplied)
		if _, ok := errors.AsType[*groups.PanicError](err); !ok {
			t.Errorf("a later call fails with %v", err)
		}
		if err := bad.When().Online(t.Context()); err == nil || !strings.Contains(err.Error(), "unlucky") {
			t.Errorf("waiting for online: %v", err)
		}
		if st := bad.Status(); st.Online || st.Failed == nil || !strings.Contains(st.String(), "unlucky") {
			t.Errorf("status: %v", st)
		}
		within(t, time.Minute, "the other group works", func(ctx context.Context) error {
			_, err := good.Execute(ctx, 1)
			return err
		})
		synctest.Wait()
		if net.Node(0).Discovery().Me().HasGroup(bad.ID()) {
			t.Error("the failed group is still advertised")
		}
		if err := bad.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// stringCounter is a state machine with the signature of counter but a different command type.
type stringCounter struct{ journal }

func newStringCounter() *stringCounter { return new(stringCounter) }

func (*stringCounter) Signature() id.ID { return (*counter)(nil).Signature() }

// Members with incompatible commands do not bond, and both report the reason.
func TestSchemaMismatch(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		a := join(t, net.Node(0), key)
		b, err := groups.Join(net.Node(1), key, newStringCounter)
		if err != nil {
			t.Fatal(err)
		}
		equal(t, "id", a.ID(), b.ID())
		time.Sleep(5 * time.Second)
		for _, st := range []groups.Status{a.Status(), b.Status()} {
			if len(st.Bonds) != 0 || len(st.Refused) != 1 {
				t.Fatalf("status: %v", st)
			}
			if text := st.String(); !strings.Contains(text, "schema mismatch") || !strings.Contains(text, "commands are of different types: the value is written as") {
				t.Errorf("the status does not explain it: %s", text)
			}
		}
	})
}

// A node with a different key is in a different group, and has no bonds to the members of this group.
func TestOtherKey(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		a, b := join(t, net.Node(0), key), join(t, net.Node(1), key)
		c := join(t, net.Node(2), groups.RandomKey())
		for _, g := range []*counterGroup{a, b, c} {
			within(t, time.Minute, "online", g.When().Online)
		}
		if len(a.Bonds()) != 1 || len(b.Bonds()) != 1 || len(c.Bonds()) != 0 {
			t.Errorf("bonds: %d, %d, %d", len(a.Bonds()), len(b.Bonds()), len(c.Bonds()))
		}
	})
}

func memberOf(t *testing.T, g *counterGroup, node *mosaik.Network) bool {
	t.Helper()
	for _, m := range g.Members() {
		if m.Peer == node.ID() {
			return true
		}
	}
	return false
}
