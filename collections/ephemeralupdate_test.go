package collections_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestUpdateEphemeralKeepsLease(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		lease := mustOwn(t, owner, "k")
		changes := collectChanges(m.Watch(t.Context(), 0))
		expect(t, "[put k 0>1]")(changes())
		checkNoError(t, owner.UpdateEphemeral(t.Context(), lease, 2))
		expect(t, "false [put k 1>2]")(chans.WaitFor(2*entryLease, lease.Done()), changes())
		net.Kill(1)
		time.Sleep(entryLease)
		expect(t, "[expired k 2>0]")(changes())
	})
}

func TestUpdateEphemeralNeedsValidLease(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		ctx, old := t.Context(), mustOwn(t, owner, "k")
		token := must(old.Detach(ctx, time.Minute))
		checkLost(t, "a detached lease", owner.UpdateEphemeral(ctx, old, 2))
		once := collections.WithIdempotencyKey(ctx, "once")
		checkNoError(t, owner.UpdateLeased(once, token, 2))
		checkNoError(t, owner.UpdateLeased(ctx, token, 3))
		checkNoError(t, owner.UpdateLeased(once, token, 2))
		checkForgeriesFail(t, token, func(forged collections.LeaseToken) error { return owner.UpdateLeased(ctx, forged, 4) })
		expect(t, "3 true")(m.Get("k"))

		must(m.Put(ctx, "k", 5))
		checkLost(t, "an overwritten entry", owner.UpdateLeased(ctx, token, 6))
		must(m.Delete(ctx, "k"))
		checkLost(t, "a deleted entry", owner.UpdateLeased(ctx, token, 6))
		next := mustOwn(t, m, "k")
		checkLost(t, "the entry of the next owner", owner.UpdateLeased(ctx, token, 6))
		expect(t, "1 true")(m.Get("k"))

		other := mustOpen[*counterMap](t)(collections.NewMap[string, int](net.Node(0), "other"))
		checkNotApplied(t, "the lease of another map", other.UpdateEphemeral(ctx, next, 7))
		lock := must(collections.NewLock(net.Node(0), "lock"))
		checkNotApplied(t, "the lease of a lock", m.UpdateEphemeral(ctx, must(lock.Acquire(ctx)), 7))
	})
}

func TestUpdateEphemeralRespectsQuota(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		m := must(collections.NewMap[string, string](net.Node(0), "m", collections.Quota(100)))
		lease, _, err := m.PutEphemeral(t.Context(), "k", "")
		checkNoError(t, err)
		checkIs(t, m.UpdateEphemeral(t.Context(), lease, strings.Repeat("x", 100)), collections.ErrQuotaExceeded)
		for range 2 {
			checkNoError(t, m.UpdateEphemeral(t.Context(), lease, strings.Repeat("x", 90)))
		}
	})
}

func TestUpdateEphemeralInSteps(t *testing.T) {
	withStepWorld(t, func(w *stepWorld) {
		token, _, err := w.sums.PutLeased(w.Context(), "detached", 0, time.Hour)
		checkNoError(w.T, err)
		lease, attempts := mustOwn(w.T, w.sums, "k"), 0
		attempt := func(ctx context.Context) {
			attempts++
			checkIs(w.T, w.sums.UpdateLeased(collections.Step(ctx, "once"), token, attempts), nil)
			checkIs(w.T, w.sums.UpdateEphemeral(collections.Step(ctx, "ignored"), lease, attempts), nil)
		}
		w.runAttempts(attempt, attempt)
		expect(w.T, "1 true")(w.sums.Get(w.Context(), "detached"))
		expect(w.T, "2 true")(w.sums.Get(w.Context(), "k"))
	})
}

func TestOwnerIsWarnedOfPermanentEntry(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		const warning = "has made an ephemeral entry of this node permanent"
		ctx, m := w.Context(), w.sums
		client := must(collections.NewMapClient[string, int](w.node, "sums"))
		increment := func(n int, _ bool) (int, bool) { return n + 1, true }
		for key, write := range map[string]func(key string){
			"update": func(key string) { must(m.Update(ctx, key, increment)) },
			"client": func(key string) { must(client.Update(ctx, key, increment)) },
			"put":    func(key string) { must(m.Put(ctx, key, 2)) },
			"add":    func(key string) { must(m.Add(ctx, key, 2)) },
		} {
			lease := mustOwn(w.T, m, key)
			write(key)
			<-lease.Done()
			write(key)
			w.wantLogged("kind=map key="+key, 1)
		}
		checkNoError(w.T, m.UpdateEphemeral(ctx, mustOwn(w.T, m, "k"), 2))
		must(m.CompareAndSwap(ctx, "k", 7, 8))
		must(m.Put(ctx, "k", 3, collections.TTL(time.Second)))
		w.wantLogged(warning, 4)
	})
}
