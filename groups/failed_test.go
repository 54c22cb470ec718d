package groups_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/testnet"
)

// The failure of a group is logged before the program is notified, because the program may then exit.
func TestFailureIsLoggedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, log := testnet.Simulated(t, 0), new(logBuffer)
		net.Add(mosaik.WithLogger(log.logger()))
		g, err := groups.Join(net.Node(0), groups.RandomKey(), newPanicCounter)
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, "online", g.When().Online)
		logged := make(chan int)
		go func() {
			_ = g.When().Failed(t.Context())
			logged <- log.count("the group failed on this node")
		}()
		_, err = g.Execute(t.Context(), 13)
		wantError(t, err, groups.ErrOutcomeUnknown)
		equal(t, "lines about the failure", <-logged, 1)
	})
}

var errDiskWrite = errors.New("input/output error")

// breakableStore fails all writes once broken is set.
type breakableStore struct {
	*slowdisk.Store
	broken atomic.Bool
}

func (s *breakableStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	return s.Store.Open(group, func(seq uint64, err error) {
		if s.broken.Load() {
			err = errDiskWrite
		}
		notify(seq, err)
	})
}

// The call that is in flight when a disk write fails reports the cause, and so do the status and later calls.
func TestFailedWriteIsTheCause(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *counterGroup) error{
		"Execute": func(ctx context.Context, g *counterGroup) error {
			_, err := g.Execute(ctx, 1)
			return err
		},
		"Configure": func(ctx context.Context, g *counterGroup) error { return g.Configure(ctx, groups.MergeSurface()) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, store := testnet.Simulated(t, 0), &breakableStore{Store: slowdisk.New()}
				store.SetLatency(time.Millisecond)
				net.Add(mosaik.WithStorage(store))
				g := join(t, net.Node(0), groups.RandomKey())
				within(t, time.Minute, "online", g.When().Online)
				execute(t, g, 1)
				store.broken.Store(true)
				wantError(t, call(t.Context(), g), groups.ErrOutcomeUnknown, errDiskWrite)
				wantError(t, g.Status().Failed, errDiskWrite)
				wantError(t, call(t.Context(), g), groups.ErrNotApplied, errDiskWrite)
			})
		})
	}
}

// A failed group is reported by events, and by metrics until its last handle is closed.
func TestFailureIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		reg := prometheus.NewRegistry()
		net.Add(mosaik.WithMetrics(reg))
		g, err := groups.Join(net.Node(0), groups.RandomKey(), newPanicCounter)
		if err != nil {
			t.Fatal(err)
		}
		good := join(t, net.Node(0), groups.RandomKey())
		within(t, time.Minute, "online", g.When().Online)
		within(t, time.Minute, "online", good.When().Online)
		shows := func(when string, active, online, failed float64) {
			t.Helper()
			equal(t, "active "+when, metric(t, reg, "mosaik_groups_active"), active)
			equal(t, "online "+when, metric(t, reg, "mosaik_groups_online"), online)
			equal(t, "failed "+when, metric(t, reg, "mosaik_groups_failed"), failed)
		}
		shows("at first", 2, 2, 0)
		events := g.Events(t.Context())
		failures := make(chan error, 2)
		for _, x := range []*groups.When{g.When(), good.When()} {
			go func() { failures <- x.Failed(t.Context()) }()
		}
		synctest.Wait()
		equal(t, "failures before the panic", len(failures), 0)
		_, err = g.Execute(t.Context(), 13)
		wantError(t, err, groups.ErrOutcomeUnknown)
		synctest.Wait()
		equal(t, "failures", len(failures), 1)
		equal(t, "wait for a failure", <-failures, nil)
		shows("after the panic", 1, 1, 1)
		var kinds []groups.EventKind
		for ev := range events {
			if ev.Kind == groups.WentOffline || ev.Kind == groups.GroupEnded {
				kinds = append(kinds, ev.Kind)
				equal(t, "reason", ev.Reason, g.Status().Failed.Error())
			}
		}
		if len(kinds) != 2 || kinds[0] != groups.WentOffline || kinds[1] != groups.GroupEnded {
			t.Errorf("events: %v", kinds)
		}
		g.Close()
		shows("after Close", 1, 1, 0)
		good.Close()
		wantError(t, <-failures, groups.ErrClosed)
		equal(t, "active at the end", metric(t, reg, "mosaik_groups_active"), 0)
	})
}

// panicBatcher is a panicCounter that implements BatchApplier.
type panicBatcher struct{ panicCounter }

func newPanicBatcher() *panicBatcher { return new(panicBatcher) }

func (b *panicBatcher) ApplyBatch(ctx groups.ApplyContext, cmds, results []int64) {
	for i, c := range cmds {
		results[i] = b.Apply(ctx, c)
	}
}

// A PanicError identifies the command and its index. The preceding commands are applied and counted.
func TestPanicErrorIdentifiesCommand(t *testing.T) {
	t.Parallel()
	batch := func(ctx context.Context, g *counterGroup) error {
		_, err := g.ExecuteMany(ctx, 3, 13, 4)
		return err
	}
	single := func(ctx context.Context, g *counterGroup) error {
		_, err := g.Execute(ctx, 13)
		return err
	}
	joinPanicking := func(net *mosaik.Network) (*counterGroup, error) {
		return groups.Join(net, groups.RandomKey(), newPanicCounter)
	}
	for name, tc := range map[string]struct {
		join    func(*mosaik.Network) (*counterGroup, error)
		call    func(context.Context, *counterGroup) error
		index   groups.Index
		command any
		text    string
	}{
		"one":     {joinPanicking, single, 3, int64(13), "at command 3: unlucky"},
		"of many": {joinPanicking, batch, 4, int64(13), "at command 4: unlucky"},
		"in a batch": {func(net *mosaik.Network) (*counterGroup, error) {
			return groups.Join(net, groups.RandomKey(), newPanicBatcher)
		},
			batch, 3, []int64{3, 13, 4}, "at one of commands 3 to 5: unlucky"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				log := new(logBuffer)
				net := testnet.Simulated(t, 0)
				net.Add(mosaik.WithLogger(log.logger()))
				g, err := tc.join(net.Node(0))
				if err != nil {
					t.Fatal(err)
				}
				within(t, time.Minute, "online", g.When().Online)
				execute(t, g, 1)
				execute(t, g, 2)
				err = tc.call(t.Context(), g)
				wantError(t, err, groups.ErrOutcomeUnknown)
				p, ok := errors.AsType[*groups.PanicError](err)
				if !ok {
					t.Fatal(err)
				}
				equal(t, "index", p.Index, tc.index)
				if want, many := tc.command.([]int64); many {
					got, _ := p.Command.([]int64)
					equal(t, "commands", len(got), p.Count)
					equal(t, "commands", len(got), len(want))
					equal(t, "the panicking command", got[1], want[1])
				} else {
					equal(t, "count", p.Count, 1)
					equal(t, "command", p.Command, tc.command)
				}
				if !strings.Contains(err.Error(), tc.text) {
					t.Errorf("%v does not contain %q", err, tc.text)
				}
				equal(t, "commands applied", g.Status().Committed, tc.index-1)
				synctest.Wait() // the call returns before the log is written
				lines := log.lines(t, "the group failed on this node")
				if len(lines) != 1 || lines[0]["index"] != float64(tc.index) || !strings.Contains(lines[0]["stack"].(string), "(*panicCounter).Apply") {
					t.Errorf("log: %v", lines)
				}
			})
		})
	}
}

// If the group fails on a node that keeps running, the other members report the failure as the reason for the quorum
// loss.
func TestFailureIsReportedToOtherMembers(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		bad, err := groups.Join(net.Node(0), key, newPanicCounter)
		if err != nil {
			t.Fatal(err)
		}
		good := join(t, net.Node(1), key)
		within(t, time.Minute, "online", bad.When().Online)
		within(t, time.Minute, "online", good.When().Online)
		waitForMembership(t, []*counterGroup{bad, good})
		events := good.Events(t.Context())
		_, err = bad.Execute(t.Context(), 13)
		wantError(t, err, groups.ErrOutcomeUnknown)
		time.Sleep(5 * time.Minute)
		const reason = "the group failed on that node"
		st := good.Status()
		if len(st.Missing) != 1 || st.Missing[0].Why != reason || !strings.Contains(st.Reason, reason) {
			t.Errorf("missing %v, reason %q", st.Missing, st.Reason)
		}
		good.Close()
		downs := 0
		for ev := range events {
			if ev.Kind == groups.PeerRefused {
				t.Errorf("unexpected event: %v", ev)
			}
			if ev.Kind == groups.BondDown && ev.Reason == reason {
				downs++
			}
		}
		equal(t, "bonds closed by the failure", downs, 1)
	})
}

// A group of three keeps running after losing one voter, and the metric shows that it tolerates no further failure.
func TestExpendableVoters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, reg, log := testnet.Simulated(t, 2), prometheus.NewRegistry(), new(logBuffer)
		net.Add(mosaik.WithMetrics(reg), mosaik.WithLogger(log.logger()))
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(3))
		net.WaitFor("three voters", func() bool { return gs[2].Status().Voters == 3 })
		time.Sleep(time.Second)
		equal(t, "with three", metric(t, reg, "mosaik_groups_voters_expendable"), 1)
		equal(t, "expected members", metric(t, reg, "mosaik_groups_members_expected"), 3)
		net.Kill(0)
		time.Sleep(5 * time.Second)
		equal(t, "with two", metric(t, reg, "mosaik_groups_voters_expendable"), 0)
		equal(t, "online", gs[2].Status().Online, true)
		equal(t, "log lines about the lost member", log.count("member unreachable", net.Node(0).ID().Short()), 1)
	})
}
