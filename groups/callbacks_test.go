package groups_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// callbackBug makes one method fail once after it is armed. It also receives the nodes' logs.
type callbackBug struct {
	method        string
	fail          func()
	armed, logged atomic.Bool
}

func (b *callbackBug) hit(method string) {
	if method == b.method && b.armed.Swap(false) {
		b.fail()
	}
}

func (b *callbackBug) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "(*callbackBug).hit") {
		b.logged.Store(true)
	}
	return len(line), nil
}

func (b *callbackBug) join(t *testing.T, node *mosaik.Network, opts ...groups.Option) *counterGroup {
	t.Helper()
	g, err := groups.Join(node, groups.KeyFrom("bug"), func() *buggyCounter {
		b.hit("newMachine")
		return &buggyCounter{bug: b}
	}, append(opts, groups.WithCodec[int64](buggyCodec{codec.Must(codec.For[int64]()), b}))...)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// buggyCounter is a state machine, and a copy of it is its view.
type buggyCounter struct {
	counter
	bug *callbackBug
}

func (c *buggyCounter) Apply(ctx groups.ApplyContext, amount int64) int64 {
	c.bug.hit("Apply")
	return c.counter.Apply(ctx, amount)
}

func (c *buggyCounter) Query(struct{}) int64 {
	c.bug.hit("Query")
	return c.sum
}

func (c *buggyCounter) Snapshot() (groups.View, error) {
	c.bug.hit("Snapshot")
	return new(*c), nil
}

func (c *buggyCounter) Restore(r io.Reader) error {
	c.bug.hit("Restore")
	_, err := fmt.Fscan(r, &c.sum)
	return err
}

func (c *buggyCounter) WriteTo(w io.Writer) (int64, error) {
	c.bug.hit("WriteTo")
	n, err := fmt.Fprintln(w, c.sum)
	return int64(n), err
}

func (c *buggyCounter) Release() { c.bug.hit("Release") }

type buggyCodec struct {
	codec.Codec[int64]
	bug *callbackBug
}

func (c buggyCodec) Decode(src []byte, v *int64) error {
	c.bug.hit("Decode")
	return c.Codec.Decode(src, v)
}

// withCallbackBug runs a test on two nodes, once with a panic and once with runtime.Goexit in a method. The stack must be
// logged unless the method is Query, which runs in its caller's goroutine.
func withCallbackBug(t *testing.T, method string, test func(*testing.T, *testnet.Sim, *callbackBug)) {
	for how, fail := range map[string]func(){"panic": func() { panic("a bug") }, "Goexit": runtime.Goexit} {
		t.Run(how+" in "+method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, b := testnet.Simulated(t, 0), &callbackBug{method: method, fail: fail}
				for range 2 {
					net.Add(mosaik.WithLogger(slog.New(slog.NewTextHandler(b, nil))))
				}
				test(t, net, b)
				net.Close(0)
				net.Close(1)
				equal(t, "the bug is still armed", b.armed.Load(), false)
				equal(t, "the stack was logged", b.logged.Load(), method != "Query")
			})
		})
	}
}

// A member that cannot apply a command must fail, because its state would otherwise differ from the other replicas.
func TestCallbackFailsGroup(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Apply", "Decode"} {
		withCallbackBug(t, method, func(t *testing.T, net *testnet.Sim, b *callbackBug) {
			g := b.join(t, net.Node(0))
			within(t, time.Minute, "bootstrap", g.When().IsLeader)
			execute(t, g, 1)
			b.armed.Store(true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := g.Execute(ctx, 7)
			if p, ok := errors.AsType[*groups.PanicError](err); !ok || p.Index != 2 || p.Command != int64(7) {
				t.Errorf("Execute returned %v", err)
			}
			if s := g.Status(); s.Failed == nil || s.Ready {
				t.Errorf("failed: %v, ready: %v", s.Failed, s.Ready)
			}
		})
	}
}

func TestCallbackFailsDuringTransfer(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"Query", "Snapshot", "WriteTo", "Release", "Restore", "newMachine"} {
		withCallbackBug(t, method, func(t *testing.T, net *testnet.Sim, b *callbackBug) {
			net.DiscoverAll(t.Context())
			retention := groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 4})
			first := b.join(t, net.Node(0), retention)
			within(t, time.Minute, "bootstrap", first.When().IsLeader)
			for range 20 {
				execute(t, first, 1)
			}
			time.Sleep(time.Minute) // until the log is compacted
			second := b.join(t, net.Node(1), retention)
			b.armed.Store(true)
			go func() {
				defer func() { _ = recover() }()
				first.Query(t.Context(), struct{}{}, groups.Weak)
			}()
			within(t, time.Minute, "transfer", second.When().Online)
			equal(t, "sum", execute(t, first, 1).Value, 21)
			equal(t, "sum", execute(t, second, 1).Value, 22)
		})
	}
}

func TestCallbackFailsDuringMerge(t *testing.T) {
	t.Parallel()
	withCallbackBug(t, "MergeFunc", func(t *testing.T, net *testnet.Sim, b *callbackBug) {
		b.armed.Store(true)
		merge := groups.MergeFunc(func(groups.Divergence[int64]) []int64 {
			b.hit("MergeFunc")
			return nil
		})
		net.Isolate(0)
		winner, loser := b.join(t, net.Node(0), merge), b.join(t, net.Node(1), merge)
		for _, g := range []*counterGroup{winner, winner, loser} {
			within(t, time.Minute, "bootstrap", g.When().IsLeader)
			execute(t, g, 1)
		}
		net.Heal()
		net.DiscoverAll(t.Context())
		net.WaitFor("the merge", func() bool { return loser.Status().History == winner.Status().History && loser.Status().Online })
		equal(t, "sum", query(t, loser, groups.Strong).Value, 2)
		if d := loser.Divergences(); len(d) != 1 || len(d[0].Commands) != 1 {
			t.Errorf("the divergences are %v", d)
		}
	})
}

func TestCallbackFailsDuringStart(t *testing.T) {
	t.Parallel()
	withCallbackBug(t, "BackupFrom", func(t *testing.T, net *testnet.Sim, b *callbackBug) {
		b.armed.Store(true)
		var retried atomic.Bool
		b.join(t, net.Node(0), groups.StartFrom(groups.BackupFrom(func(context.Context) (io.ReadCloser, error) {
			b.hit("BackupFrom")
			retried.Store(true)
			return nil, io.EOF
		})))
		net.WaitFor("a retry", retried.Load)
	})
	withCallbackBug(t, "Claim", func(t *testing.T, net *testnet.Sim, b *callbackBug) {
		b.armed.Store(true)
		key, store := groups.RandomKey(), groups.WithStorage(buggyStore{logstore.Memory(), b})
		if _, err := groups.Join(net.Node(0), key, newCounter, store); err == nil {
			t.Error("Join succeeded")
		}
		join(t, net.Node(0), key, store)
	})
}

type buggyStore struct {
	logstore.Store
	bug *callbackBug
}

func (s buggyStore) Claim(owner id.PeerID) error {
	s.bug.hit("Claim")
	return s.Store.Claim(owner)
}
