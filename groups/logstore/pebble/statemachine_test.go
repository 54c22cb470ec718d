package pebble_test

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// adder is a state machine that adds amounts. If hook is set, Apply calls it first.
type adder struct {
	sum  int64
	hook func(amount int64)
}

func (*adder) Signature() id.ID { return id.Of("pebble test adder v1") }

func (a *adder) Apply(_ groups.ApplyContext, amount int64) int64 {
	if a.hook != nil {
		a.hook(amount)
	}
	a.sum += amount
	return a.sum
}

func (a *adder) Query(struct{}) int64 { return a.sum }

type adderGroup = groups.Group[int64, struct{}, int64]

// poison is the command on which panicOnPoison panics.
const poison = 13

func panicOnPoison(amount int64) {
	if amount == poison {
		panic("unlucky")
	}
}

func joinAdder(t *testing.T, node *mosaik.Network, key groups.Key, hook func(int64)) *adderGroup {
	t.Helper()
	g, err := groups.Join(node, key, func() *adder { return &adder{hook: hook} }, fastBootstrap)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func wantSum(t *testing.T, g *adderGroup, want int64) {
	t.Helper()
	if got, err := g.Query(t.Context(), struct{}{}, groups.Strong); err != nil || got.Value != want {
		t.Fatalf("the sum is %d, %v, want %d", got.Value, err, want)
	}
}

func wantUnknown(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, groups.ErrOutcomeUnknown) {
		t.Fatalf("got error %v, want ErrOutcomeUnknown", err)
	}
}

// nodesOnDisk returns a network of n nodes, each with a store on disk.
func nodesOnDisk(t testing.TB, n int) *testnet.Net {
	t.Helper()
	stores := make([]logstore.Store, n)
	for i := range stores {
		s, err := pebble.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		stores[i] = s
	}
	net := vtime.Net(t, 0) // Its cleanup runs before the stores are closed.
	for _, s := range stores {
		net.Add(mosaik.WithStorage(s))
	}
	net.DiscoverAll(t.Context())
	return net
}

// A restarted member fails again at the same command and reports its progress. It continues once the state machine is
// fixed.
func TestRestartFailsAtSameCommand(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key := nodesOnDisk(t, 1), groups.RandomKey()
		const before = 60
		g := joinAdder(t, net.Node(0), key, panicOnPoison)
		for range before {
			if _, err := g.Feed(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
		}
		_, err := g.Execute(t.Context(), poison)
		wantUnknown(t, err)
		net.Close(0)
		g = joinAdder(t, net.Restart(0), key, panicOnPoison)
		net.WaitFor("the group fails again", func() bool { return g.Status().Failed != nil })
		p, ok := errors.AsType[*groups.PanicError](g.Status().Failed)
		if !ok || p.Index != before+1 || p.Command != int64(poison) {
			t.Errorf("failed with %v", g.Status().Failed)
		}
		if got := g.Status().Committed; got != before {
			t.Errorf("%d commands are applied, want %d", got, before)
		}
		if err := g.Close(); err != nil {
			t.Fatal(err)
		}
		wantSum(t, joinAdder(t, net.Node(0), key, nil), before+poison)
	})
}

// Leave returns an error for a group that has failed. The log is kept, because it may be the only copy.
func TestLeaveAfterFailure(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key := nodesOnDisk(t, 1), groups.RandomKey()
		g := joinAdder(t, net.Node(0), key, panicOnPoison)
		if _, err := g.Execute(t.Context(), 4); err != nil {
			t.Fatal(err)
		}
		_, err := g.Execute(t.Context(), poison)
		wantUnknown(t, err)
		err = g.Leave(t.Context())
		if p, ok := errors.AsType[*groups.PanicError](err); !ok || p.Index != 2 || !strings.Contains(err.Error(), "not left, the log is kept") {
			t.Fatalf("leave: %v", err)
		}
		fixed := joinAdder(t, net.Node(0), key, nil)
		wantSum(t, fixed, 4+poison)
		if err := fixed.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantSum(t, joinAdder(t, net.Node(0), key, nil), 0)
	})
}

// A node and then its store are closed while a command is being applied. After both are reopened, the command is still
// applied, whether or not the old Apply call has returned.
func TestCloseDurableWhileApplying(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"the store is opened again", "Apply returns"} {
		t.Run(first+" first", func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				dir, key := t.TempDir(), groups.RandomKey()
				start := func() (*mosaik.Network, logstore.Store) {
					store := open(t, dir)
					net := vtime.Net(t, 0)
					node := net.Add(mosaik.WithSeed(t.Name()), mosaik.WithStorage(store))
					t.Cleanup(func() {
						net.Kill(0) // Close would report ErrMachineBusy again.
						store.Close()
					})
					return node, store
				}
				node, store := start()
				applying, gate, outcome := make(chan struct{}), make(chan struct{}), make(chan error, 1)
				release := sync.OnceFunc(func() { close(gate) })
				defer release()
				g := joinAdder(t, node, key, func(int64) {
					close(applying)
					<-gate
				})
				go func() {
					_, err := g.Execute(t.Context(), 5)
					outcome <- err
				}()
				select {
				case <-applying:
				case err := <-outcome:
					t.Fatalf("the call that should block returned %v", err)
				}
				if err := node.Close(); !errors.Is(err, groups.ErrMachineBusy) {
					t.Fatalf("got error %v, want ErrMachineBusy", err)
				}
				wantUnknown(t, <-outcome)
				if err := store.Close(); err != nil {
					t.Fatal(err)
				}
				if first == "Apply returns" {
					release()
				}
				node, store = start()
				wantSum(t, joinAdder(t, node, key, nil), 5)
				release()
				if err := errors.Join(node.Close(), store.Close()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
