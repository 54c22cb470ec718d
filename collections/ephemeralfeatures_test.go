package collections_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/testnet"
)

// A transaction does not see the renewals after its start. They must neither conflict with it nor let it miss the entry.
func TestEphemeralEntryInTransaction(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		lease, attempts := mustOwn(t, owner, "k"), 0
		must(m.Tx(t.Context(), func(tx *collections.Tx[string, int]) error {
			attempts++
			time.Sleep(2 * entryLease)
			tx.Put("other", 1)
			expect(t, "true")(tx.Has("k"))
			tx.Put("k", 2)
			expect(t, "false")(chans.WaitFor(time.Second, lease.Done()))
			return nil
		}))
		expect(t, "1 true")(attempts, chans.WaitFor(100*time.Millisecond, lease.Done()))
		time.Sleep(2 * entryLease)
		expect(t, "2 true")(m.Get("k"))
	})
}

// The revocation of a lease that its node has given up stays pending until the lease expires.
func TestAbandonedEntryCausesFewWrites(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		held := mustOwn(t, owner, "held")
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := mustOwn(t, owner, "k").Detach(canceled, time.Second)
		checkIs(t, err, collections.ErrNotApplied)
		before := must(m.Delete(t.Context(), "k")).Version
		expect(t, "false")(chans.WaitFor(2*entryLease, held.Done()))
		if writes := m.Version() - before; writes > 30 {
			t.Errorf("%d writes in two lease times", writes)
		}
	})
}

func TestEphemeralOwnerNoticesDeleteAfterOtherHandleCloses(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		mustOwn(t, owner, "first")
		time.Sleep(time.Millisecond) // the node now waits for revocations through this handle
		lease := mustOwn(t, connectCounters(t, net.Node(1)), "k")
		checkNoError(t, owner.Close())
		must(m.Delete(t.Context(), "k"))
		expect(t, "true")(chans.WaitFor(300*time.Millisecond, lease.Done()))
	})
}

func TestImportOverwritesEphemeralEntry(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		var export strings.Builder
		must(m.Put(t.Context(), "k", 2))
		checkNoError(t, m.Export(t.Context(), &export))
		must(m.Delete(t.Context(), "k"))
		replaced, kept := mustOwn(t, owner, "k"), mustOwn(t, owner, "kept")
		must(m.Import(t.Context(), strings.NewReader(export.String())))
		expect(t, "true false")(chans.WaitFor(time.Second, replaced.Done()), chans.WaitFor(2*entryLease, kept.Done()))
		checkEntries(t, m.All(), map[string]int{"k": 2, "kept": 1})
	})
}

func TestEphemeralEntriesInMerge(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		net.Partition([]int{0})
		merge := collections.WithGroup(groups.MergeRepropose())
		winner, loser := openCounters(t, net.Node(0), merge), openCounters(t, net.Node(1), merge)
		kept, lost := mustOwn(t, winner, "k"), mustOwn(t, loser, "k")
		mustOwn(t, winner, "winner")
		mustOwn(t, loser, "loser")
		mustRelease(t, mustOwn(t, loser, "released"))
		for i := range 20 { // the longer history survives
			must(winner.Put(t.Context(), "n", i))
		}
		net.Heal()
		net.WaitFor("the merge", func() bool { return winner.Status().Group.Voters == 2 })
		expect(t, "true false")(winner.Has("loser"), winner.Has("released"))
		expect(t, "true false")(chans.WaitFor(entryLease/2, lost.Done()), chans.WaitFor(2*entryLease, kept.Done()))
		checkEntries(t, loser.All(), map[string]int{"k": 1, "winner": 1, "n": 19})
	})
}

func TestEphemeralEntriesInSteps(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		token, _, err := w.sums.PutLeased(w.Context(), "detached", 1, time.Hour)
		checkNoError(w.T, err)
		var extendErr error
		attempt := func(ctx context.Context) {
			step := collections.Step(ctx, "own")
			_, _, err := w.sums.PutLeased(step, "k", 1, time.Hour)
			checkIs(w.T, err, collections.ErrNotApplied)
			for _, ignored := range []context.Context{step, collections.WithIdempotencyKey(ctx, "once")} {
				lease, ok, err := w.sums.PutEphemeral(ignored, "k", 1)
				expect(w.T, "true")(ok, err)
				if ok {
					checkIs(w.T, lease.Release(ignored), nil)
				}
				checkIs(w.T, w.sums.ExtendLease(ignored, token, time.Hour), extendErr)
			}
			checkIs(w.T, w.sums.ReleaseLease(collections.Step(ctx, "release"), token), nil)
			extendErr = collections.ErrLost
		}
		w.runAttempts(attempt, attempt)
	})
}
