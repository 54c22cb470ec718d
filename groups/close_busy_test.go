package groups_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// blockingMachine is a state machine whose Apply blocks on gate if the command is negative.
type blockingMachine struct {
	gate    <-chan struct{}
	started chan<- struct{}
}

func (*blockingMachine) Signature() id.ID { return id.Of("groups test blockingMachine v1") }

func (m *blockingMachine) Apply(_ groups.ApplyContext, amount int64) int64 {
	if amount < 0 && m.gate != nil {
		m.started <- struct{}{}
		<-m.gate
	}
	return amount
}

func (m *blockingMachine) Query(struct{}) int64 { return 0 }

// blockInApply joins a group on the nodes and makes the first member block in Apply. It returns the handles, a channel
// with the result of the blocked call, and a function that unblocks Apply. The test cleanup also unblocks Apply, before
// it closes nodes that were started earlier.
func blockInApply(t *testing.T, key groups.Key, nodes ...*mosaik.Network) (gs []*counterGroup, outcome <-chan error, release func()) {
	t.Helper()
	gate, started := make(chan struct{}), make(chan struct{}, 1)
	release = sync.OnceFunc(func() { close(gate) })
	t.Cleanup(release)
	for i, n := range nodes {
		m := new(blockingMachine)
		if i == 0 {
			m.gate, m.started = gate, started
		}
		g, err := groups.Join(n, key, func() *blockingMachine { return m }, fastConsensus)
		if err != nil {
			t.Fatal(err)
		}
		gs = append(gs, g)
	}
	for _, g := range gs {
		within(t, bootstrapTimeout(), "all vote", func(ctx context.Context) error {
			for g.Status().Voters != len(nodes) || !g.Status().Online {
				if ctx.Err() != nil {
					return ctx.Err()
				}
				time.Sleep(10 * time.Millisecond)
			}
			return nil
		})
	}
	failed := make(chan error, 1)
	go func() {
		_, err := gs[0].Execute(context.Background(), -1)
		failed <- err
	}()
	select {
	case <-started:
	case err := <-failed:
		t.Fatalf("the call returned instead of blocking: %v", err)
	}
	return gs, failed, release
}

// Group.Close, Group.Leave, Network.Close and Kill return in time while Apply is blocked. They report ErrMachineBusy,
// and the blocked call fails with ErrOutcomeUnknown. The shutdown completes when Apply returns, and the node cannot
// rejoin the group until then.
func TestCloseWhileApplying(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit time.Duration
		end   func(*testnet.Sim, *counterGroup) error
	}{
		"Close": {5*time.Second + 100*time.Millisecond, func(_ *testnet.Sim, g *counterGroup) error { return g.Close() }},
		"Leave": {2*time.Second + 100*time.Millisecond, func(_ *testnet.Sim, g *counterGroup) error {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			return g.Leave(ctx)
		}},
		"Network.Close": {11 * time.Second, func(net *testnet.Sim, _ *counterGroup) error {
			err := net.Node(0).Close()
			net.Kill(0) // tells testnet that the node is down
			return err
		}},
		"Network.Kill": {2 * time.Second, func(net *testnet.Sim, g *counterGroup) error {
			net.Kill(0)
			return groups.ErrMachineBusy // Kill returns no error to check
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { // fails if a goroutine leaks
				net := testnet.Simulated(t, 3)
				net.DiscoverAll(t.Context())
				key := groups.RandomKey()
				gs, outcome, release := blockInApply(t, key, net.Nodes()...)
				started := time.Now()
				err := c.end(net, gs[0])
				if took := time.Since(started); took > c.limit {
					t.Errorf("returned after %v, want at most %v", took, c.limit)
				}
				wantError(t, err, groups.ErrMachineBusy)
				wantError(t, <-outcome, groups.ErrOutcomeUnknown)
				if st := gs[0].Status(); st.Online {
					t.Errorf("still online:\n%v", st)
				}
				within(t, time.Minute, "the other members continue", func(ctx context.Context) error {
					_, err := gs[1].Execute(ctx, 1)
					return err
				})
				again := func() error {
					g, err := groups.Join(net.Node(0), key, func() *blockingMachine { return new(blockingMachine) }, fastConsensus)
					if err == nil {
						g.Close()
					}
					return err
				}
				if name == "Close" || name == "Leave" {
					wantError(t, again(), groups.ErrMachineBusy)
				}
				release()
				synctest.Wait()
				if name == "Close" || name == "Leave" {
					if err := again(); err != nil {
						t.Errorf("join after the command had returned: %v", err)
					}
				}
			})
		})
	}
}
