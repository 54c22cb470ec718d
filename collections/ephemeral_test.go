package collections_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

const entryLease = 10 * time.Second // the default

type entryOwner interface {
	PutEphemeral(context.Context, string, int) (*collections.Lease, bool, error)
	PutLeased(context.Context, string, int, time.Duration) (collections.LeaseToken, bool, error)
	UpdateEphemeral(context.Context, *collections.Lease, int) error
	UpdateLeased(context.Context, collections.LeaseToken, int) error
	ExtendLease(context.Context, collections.LeaseToken, time.Duration) error
	Close() error
}

// withOwners runs a test with a voter on node 0, and with an observer or a client on node 1.
func withOwners(t *testing.T, do func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner)) {
	t.Parallel()
	for _, role := range []string{"member", "client"} {
		t.Run(role, func(t *testing.T) {
			withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
				m := openCounters(t, net.Node(0))
				if role == "member" {
					do(t, net, m, openCounters(t, net.Node(1), collections.Observer()))
				} else {
					do(t, net, m, connectCounters(t, net.Node(1)))
				}
			})
		})
	}
}

func mustOwn(t *testing.T, m entryOwner, key string) *collections.Lease {
	t.Helper()
	lease, ok, err := m.PutEphemeral(t.Context(), key, 1)
	if !ok {
		t.Fatalf("PutEphemeral returned false, %v", err)
	}
	return lease
}

func TestEphemeralRenewalsShareOneWrite(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		second := connectCounters(t, net.Node(1))
		for i := range 5 {
			mustOwn(t, owner, fmt.Sprint("a", i))
			mustOwn(t, second, fmt.Sprint("b", i))
		}
		lease := mustOwn(t, owner, "k")
		expect(t, "<nil> false")(m.PutEphemeral(t.Context(), "k", 2))
		before := m.Version()
		ctx, cancel := context.WithTimeout(t.Context(), 3*entryLease)
		defer cancel()
		for c := range m.Watch(ctx, before) {
			t.Errorf("a renewal has caused %+v", c)
		}
		if writes := m.Version() - before; writes > 10 {
			t.Errorf("%d writes in three lease times", writes)
		}
		mustRelease(t, lease)
		checkLost(t, "a second Release", lease.Release(t.Context()))
		expect(t, "10 true")(m.Len(), chans.Ready(lease.Done()))
		checkNoError(t, owner.Close())
		expect(t, "5")(m.Len())
		_, _, err := owner.PutEphemeral(t.Context(), "k", 1)
		checkIs(t, err, collections.ErrClosed, collections.ErrNotApplied)
		time.Sleep(2 * entryLease)
		expect(t, "5")(m.Len())
		net.Close(1)
		expect(t, "0")(m.Len())
	})
}

func TestWritesEndEphemeralLease(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		ctx := t.Context()
		net.SetLinks(testnet.Link{Delay: 10 * time.Millisecond})
		for name, write := range map[string]func(){
			"Delete": func() { must(m.Delete(ctx, "k")) },
			"Clear":  func() { must(m.Clear(ctx)) },
		} {
			old := mustOwn(t, owner, "k")
			done, start := old.Done(), time.Now()
			write()
			next := mustOwn(t, m, "k")
			if took := time.Since(start); !chans.Ready(done) || took > 300*time.Millisecond || next.Token() <= old.Token() {
				t.Errorf("after %s and %v: done %v, tokens %d and %d", name, took, chans.Ready(done), old.Token(), next.Token())
			}
			checkLost(t, "Release", old.Release(ctx))
			mustRelease(t, next)
		}
		old := mustOwn(t, owner, "k")
		must(m.Put(ctx, "k", 1))
		checkLost(t, "Release", old.Release(ctx))
		time.Sleep(2 * entryLease)
		expect(t, "1 true")(m.Get("k"))
	})
}

func TestPartitionedOwnerLosesEntries(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		mustOwn(t, owner, "idle")
		time.Sleep(time.Second)
		done := mustOwn(t, owner, "k").Done()
		net.Isolate(1)
		deleted := must(m.Delete(t.Context(), "k"))
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, _, err := m.PutEphemeral(short, "k", 1)
		checkIs(t, err, collections.ErrNotApplied, context.DeadlineExceeded)
		for c := range m.Watch(t.Context(), deleted.Version) {
			expect(t, "idle true false")(c.Key, c.Kind == collections.Expired, chans.Ready(done))
			break
		}
		mustOwn(t, m, "k")
		expect(t, "true")(chans.Ready(done))
	})
}

func TestEphemeralEntryWithUnknownOutcomeIsReleased(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		mustOwn(t, owner, "other")
		net.SetLinks(testnet.Link{Delay: 50 * time.Millisecond})
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			defer cancel()
			for c := range m.Watch(ctx, 0) {
				if c.Key == "k" {
					return
				}
			}
		}()
		_, _, err := owner.PutEphemeral(ctx, "k", 1)
		checkIs(t, err, collections.ErrOutcomeUnknown)
		time.Sleep(time.Second)
		expect(t, "false true")(m.Has("k"), m.Has("other"))
	})
}

func TestDetachedEntryLeases(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		ctx, once := t.Context(), collections.WithIdempotencyKey(t.Context(), "once")
		lease := mustOwn(t, owner, "a")
		detached := must(lease.Detach(ctx, time.Hour))
		checkLost(t, "Release after Detach", lease.Release(ctx))
		token, _, err := owner.PutLeased(once, "b", 1, time.Minute)
		checkNoError(t, err)
		expect(t, string(token)+" true")(m.PutLeased(once, "b", 1, time.Minute))
		expect(t, "false")(m.PutLeased(ctx, "b", 1, time.Minute))
		checkForgeriesFail(t, token, func(forged collections.LeaseToken) error { return owner.ExtendLease(ctx, forged, time.Hour) })
		checkNoError(t, owner.Close())
		checkNoError(t, m.ExtendLease(ctx, token, 100*time.Millisecond))
		time.Sleep(150 * time.Millisecond)
		expect(t, "true false")(m.Has("a"), m.Has("b"))
		_, _, err = m.PutLeased(once, "b", 1, time.Minute)
		checkLost(t, "a late retry", err)
		for range 2 {
			checkNoError(t, m.ReleaseLease(collections.WithIdempotencyKey(ctx, "release"), detached))
		}

		other := mustOpen[*counterMap](t)(collections.NewMap[string, int](net.Node(0), "other"))
		must(other.Put(ctx, "b", 1))
		checkLost(t, "a token of another map", other.ReleaseLease(ctx, token))
		expect(t, "true")(other.Has("b"))
	})
}

func TestEphemeralEntriesInExportAndRestore(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m, owner := openCounters(t, net.Node(0)), connectCounters(t, net.Node(1))
		lease := mustOwn(t, owner, "instance")
		_, _, err := m.PutLeased(t.Context(), "replaced", 1, entryLease)
		checkNoError(t, err)
		must(m.Add(t.Context(), "replaced", 1))
		var export strings.Builder
		checkNoError(t, owner.Export(t.Context(), &export))
		expect(t, "false true")(strings.Contains(export.String(), "instance"), strings.Contains(export.String(), "replaced"))
		checkNoError(t, owner.Export(clientopt.WithEphemeralExport(t.Context()), &export)) // as "mosaik map get" does
		expect(t, "true")(strings.Contains(export.String(), "instance"))
		restore := backUp(t, net.Node(0))
		m.Close()
		m = openCounters(t, net.Node(0), restore("m"))
		expect(t, "true")(chans.WaitFor(entryLease/2, lease.Done()))
		time.Sleep(entryLease)
		checkEntries(t, m.All(), map[string]int{"replaced": 2})
	})
}

// The successor of the leader has received the leases in a snapshot.
func TestEphemeralEntrySurvivesFailover(t *testing.T) {
	t.Parallel()
	withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
		short := collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2}))
		openCounters(t, net.Node(0), short)
		lease := mustOwn(t, connectCounters(t, net.Node(3)), "k")
		time.Sleep(entryLease)
		openCounters(t, net.Node(1), short)
		m := openCounters(t, net.Node(2), short)
		net.WaitFor("all voters", func() bool { return m.Status().Group.Voters == 3 })
		net.Kill(0)
		expect(t, "false true")(chans.WaitFor(2*entryLease, lease.Done()), m.Has("k"))
	})
}

func TestEphemeralSizeLimits(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		m, key := openCounters(t, net.Node(0), collections.Quota(4097)), strings.Repeat("k", 4095) // the encoding adds one byte
		_, _, err := m.PutEphemeral(t.Context(), key+"k", 1)
		checkIs(t, err, groups.ErrTooLarge)
		lease := mustOwn(t, m, key)
		_, _, err = m.PutEphemeral(t.Context(), "k", 1)
		checkIs(t, err, collections.ErrQuotaExceeded)
		time.Sleep(2 * entryLease)
		mustRelease(t, lease)
	})
}

func TestEphemeralLeaseLimit(t *testing.T) {
	tier.Need(t, tier.CI, "creates 10,000 leases")
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		m := openCounters(t, net.Node(0))
		var wg sync.WaitGroup
		for i := range 100 {
			wg.Go(func() {
				for j := range 100 {
					mustOwn(t, m, fmt.Sprint(i, j))
				}
			})
		}
		wg.Wait()
		time.Sleep(entryLease + time.Second)
		_, _, err := m.PutEphemeral(t.Context(), "k", 1)
		checkNotApplied(t, "a lease above the limit", err)
		expect(t, "10000")(m.Len())
	})
}

// The group applies the renewals, but the owner does not receive the responses before its deadline.
func TestLateRenewalIsReleased(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		lease := mustOwn(t, owner, "k")
		time.Sleep(3 * time.Second)
		net.CutOneWay(0, 1)
		<-lease.Done()
		net.Heal()
		time.Sleep(2 * time.Second)
		expect(t, "false")(m.Has("k"))
	})
}

// The leader fails shortly before an entry expires. Its successor must not wait as long as a follower does.
func TestNewLeaderRemovesExpiredEntry(t *testing.T) {
	t.Parallel()
	const ahead = 50 * time.Millisecond
	for lease := time.Second; lease < 2*time.Second; lease += 200 * time.Millisecond { // followers poll once per second
		withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
			var members []*counterMap
			for _, node := range net.Nodes() {
				members = append(members, must(collections.NewMap[string, int](node, "m", collections.ExpectMembers(3))))
			}
			net.WaitFor("all voters", func() bool { return members[0].Status().Group.Voters == 3 })
			leader := net.IndexOf(members[0].Status().Group.Leader)
			survivor := members[(leader+1)%3]
			_, _, err := survivor.PutLeased(t.Context(), "k", 1, lease)
			checkNoError(t, err)
			time.Sleep(lease - ahead)
			net.Kill(leader)
			time.Sleep(ahead)
			checkNoError(t, survivor.Strong(t.Context()))
			time.Sleep(50 * time.Millisecond)
			expect(t, "false")(survivor.Has("k"))
		})
	}
}
