package groups_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// shortCallTimeout is slowBootstrap with a Patience of one second, which is local to the member.
var shortCallTimeout = groups.WithConsensus(groups.Consensus{
	Heartbeat: 100 * time.Millisecond, ElectionTimeout: 500 * time.Millisecond, BootstrapDelay: 2 * time.Second, Patience: time.Second,
})

// wantStuck checks that calls and strong reads on a member fail without a deadline, are not applied, and report why.
func wantStuck(t *testing.T, g *counterGroup, reason string, causes ...error) {
	t.Helper()
	causes = append(causes, groups.ErrNotApplied, groups.ErrStuck)
	check := func(what string, err error) {
		t.Helper()
		if err == nil || errors.Is(err, groups.ErrOutcomeUnknown) || errors.Is(err, groups.ErrOffline) || !strings.Contains(err.Error(), reason) {
			t.Fatalf("%s: %v, want an error that contains %q", what, err, reason)
		}
		wantError(t, err, causes...)
	}
	_, err := g.Execute(t.Context(), 1000)
	check("execute", err)
	_, err = g.FeedMany(t.Context(), 1000, 1000)
	check("feed", err)
	_, err = g.Query(t.Context(), struct{}{}, groups.Strong)
	check("strong read", err)
	res, err := g.Query(t.Context(), struct{}{}, groups.Weak) // waits in vain for the first synchronization
	equal(t, "weak read", res, groups.Result[int64]{})
	if note := g.Status().Note; err != nil || !strings.Contains(note, "local reads may miss existing data") {
		t.Errorf("weak read: %v, with the note %q", err, note)
	}
}

// A member whose Restore fails reports the error and fails its calls without sending them. It goes online once Restore
// succeeds.
func TestStuckWithoutRestore(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key, gs, sum := startCompactedGroup(t, 3)
		net.Add()
		net.DiscoverAll(t.Context())
		f := new(snapFaults)
		f.failRestores.Store(math.MaxInt32)
		late := joinSnapCounter(t, net.Node(3), key, f, shortCallTimeout, smallRetention(64))
		eventually(t, "a reason", func() bool {
			reason := late.Status().Reason
			return strings.Contains(reason, "Restore: injected restore failure") && strings.Contains(reason, "no progress for ")
		})
		wantStuck(t, late, "Restore: injected restore failure", errRestoreFailed)
		equal(t, "elsewhere", query(t, gs[1], groups.Strong), groups.Result[int64]{Value: sum, Index: 100})
		f.failRestores.Store(0)
		within(t, 2*longTimeout, "online", late.When().Online) // the backoff is up to 30 s
		equal(t, "execute", execute(t, late, 7), groups.Result[int64]{Value: sum + 7, Index: 101})
		equal(t, "strong", query(t, late, groups.Strong), groups.Result[int64]{Value: sum + 7, Index: 101})
		if reason := late.Status().Reason + late.Status().Note; reason != "" {
			t.Errorf("online: %s", reason)
		}
	})
}

// A call that was sent before Restore failed takes effect, and fails locally with ErrOutcomeUnknown instead of hanging.
func TestStuckAfterCallWasSent(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net, key, gs, sum := startCompactedGroup(t, 3)
		net.Add()
		net.DiscoverAll(t.Context())
		f := &snapFaults{stall: make(chan struct{})}
		late := joinSnapCounter(t, net.Node(3), key, f, shortCallTimeout, smallRetention(64))
		eventually(t, "a restore", func() bool { return f.restores.Load() > 0 })
		failed := make(chan error, 1)
		go func() {
			_, err := late.Execute(t.Context(), 7)
			failed <- err
		}()
		waitForIndex(t, gs[0], 101)
		f.failRestores.Store(math.MaxInt32)
		close(f.stall)
		select {
		case err := <-failed:
			wantError(t, err, groups.ErrOutcomeUnknown, groups.ErrStuck, errRestoreFailed)
			if errors.Is(err, groups.ErrNotApplied) {
				t.Errorf("the error wraps both outcomes: %v", err)
			}
		case <-time.After(longTimeout):
			t.Fatal("the call still waits")
		}
		equal(t, "elsewhere", query(t, gs[1], groups.Strong).Value, sum+7)
	})
}

// If Snapshot fails on every member, the joining member names those members and their errors, and they report the error
// too.
func TestStuckWithoutSnapshot(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		shared := new(snapFaults)
		net, key, gs, sum := startCompactedGroup(t, 3, shared, shared, shared)
		shared.failSnapshot.Store(true)
		net.Add()
		net.DiscoverAll(t.Context())
		late := joinSnapCounter(t, net.Node(3), key, new(snapFaults), shortCallTimeout, smallRetention(64))
		eventually(t, "a reason", func() bool {
			reason := late.Status().Reason
			for i := range gs {
				if !strings.Contains(reason, net.Node(i).Discovery().Describe(net.Node(i).ID())+" cannot write a snapshot: the state machine's Snapshot: injected snapshot failure") {
					return false
				}
			}
			return strings.Contains(reason, "catching up")
		})
		for _, g := range gs {
			if st := g.Status(); !st.Online || !strings.Contains(st.Note, "cannot write a snapshot") || !strings.Contains(st.Note, "injected snapshot failure") {
				t.Errorf("a member whose Snapshot fails does not report it: %v", st)
			}
		}
		wantStuck(t, late, "Snapshot: injected snapshot failure")
		shared.failSnapshot.Store(false)
		within(t, 2*longTimeout, "online", late.When().Online) // the backoff is up to 30 s
		equal(t, "execute", execute(t, late, 7), groups.Result[int64]{Value: sum + 7, Index: 101})
		eventually(t, "the notes are cleared", func() bool { return gs[0].Status().Note == "" && late.Status().Note == "" })
	})
}

// Calls also time out on a member that has a leader but makes no progress, even if no specific failure is known.
func TestStuckForUnknownReasons(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		first := joinSnapCounter(t, net.Node(0), key, new(snapFaults), smallRetention(64))
		within(t, bootstrapTimeout(), "online", first.When().Online)
		for range 100 {
			execute(t, first, 1)
		}
		waitForCompaction(t, first)
		late, err := groups.Join(net.Node(1), key, func() nonSnapshotter { return nonSnapshotter{newSnapCounter()} })
		if err != nil {
			t.Fatal(err)
		}
		net.WaitFor("a leader", func() bool { _, led := late.Leader(); return led })
		startTime := time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if _, err := late.Execute(ctx, 1); !errors.Is(err, groups.ErrStuck) || !errors.Is(err, groups.ErrOutcomeUnknown) {
			t.Errorf("a call that was sent: %v", err)
		}
		if took := time.Since(startTime); took > time.Minute {
			t.Errorf("took %v", took)
		}
		if _, err := late.Query(ctx, struct{}{}, groups.Strong); !errors.Is(err, groups.ErrStuck) || !errors.Is(err, groups.ErrNotApplied) {
			t.Errorf("a read: %v", err)
		}
		if reason := late.Status().Reason; !strings.Contains(reason, "is not a Snapshotter") || !strings.Contains(reason, "no progress for ") {
			t.Errorf("reason: %s", reason)
		}
	})
}
