package collections_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

func checkLost(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, collections.ErrLost) {
		t.Errorf("%s returned %v, want ErrLost", what, err)
	}
}

// checkForgeriesFail changes each character of a token in turn.
func checkForgeriesFail(t *testing.T, token collections.LeaseToken, use func(collections.LeaseToken) error) {
	t.Helper()
	checkLost(t, "an empty token", use(""))
	for i := range token {
		forged := []byte(token)
		forged[i] = 'A'
		if token[i] == 'A' {
			forged[i] = 'Q'
		}
		checkLost(t, "a forged token", use(collections.LeaseToken(forged)))
	}
}

func mustDetach(t *testing.T, lease interface {
	Detach(context.Context, time.Duration) (collections.LeaseToken, error)
}, d time.Duration) collections.LeaseToken {
	t.Helper()
	token, err := lease.Detach(t.Context(), d)
	checkNoError(t, err)
	return token
}

func TestDetachedJobOutlivesItsNode(t *testing.T) {
	t.Parallel()
	withJobs(t, 3, func(t *testing.T, net *testnet.Sim, qs []*jobQueue) {
		ctx := t.Context()
		mustEnqueue(t, qs[0], intSpec{Key: "a"})
		job := mustTake(t, qs[1], time.Second)
		token := mustDetach(t, job, 5*time.Second)
		if job.Done(ctx) == nil || job.Extend(ctx, time.Hour) == nil {
			t.Error("the detached Job can still be used")
		}
		net.Close(1)
		time.Sleep(4 * time.Second)
		checkForgeriesFail(t, token, func(forged collections.LeaseToken) error { return qs[2].CompleteLease(ctx, forged) })
		checkNoError(t, qs[2].ExtendLease(ctx, " "+token+"\n", 5*time.Second))
		time.Sleep(4 * time.Second)
		checkJobs(t, qs[0], "a taken 1")

		next := mustDetach(t, mustTake(t, qs[0], time.Second), time.Minute) // after the first lease has expired
		checkLost(t, "the earlier token", qs[2].CompleteLease(ctx, token))
		checkNoError(t, qs[2].FailLease(ctx, next, errors.New("no")))
		checkLost(t, "a used token", qs[2].CompleteLease(ctx, next))
		checkJobs(t, qs[0], "a delayed 2")
		checkNoError(t, qs[2].ReleaseLease(ctx, mustDetach(t, mustTake(t, qs[0], time.Second), time.Minute), 0))
		checkNoError(t, qs[2].CompleteLease(ctx, mustDetach(t, mustTake(t, qs[0], time.Second), time.Minute)))
		checkJobs(t, qs[0], "")
	})
}

// The bearer of a token learns that its job was replaced, and the replacement waits until the bearer has stopped.
func TestDetachedJobIsReplaced(t *testing.T) {
	t.Parallel()
	withJobs(t, 1, func(t *testing.T, _ *testnet.Sim, qs []*jobQueue) {
		q := qs[0]
		mustEnqueue(t, q, intSpec{Key: "a"})
		token := mustDetach(t, mustTake(t, q, time.Second), time.Second)
		mustEnqueue(t, q, intSpec{Key: "a"})
		if err := q.ExtendLease(t.Context(), token, time.Hour); !errors.Is(err, collections.ErrSuperseded) || !errors.Is(err, collections.ErrLost) {
			t.Errorf("ExtendLease returned %v", err)
		}
		time.Sleep(2 * time.Second)
		checkNoJob(t, q)
		checkLost(t, "CompleteLease", q.CompleteLease(t.Context(), token))
		checkJobs(t, q, "a ready 0")
	})
}

func TestDetachedLockOutlivesItsNode(t *testing.T) {
	t.Parallel()
	type anyLock struct {
		try     func(context.Context) (*collections.Lease, bool, error)
		extend  func(context.Context, collections.LeaseToken, time.Duration) error
		release func(context.Context, collections.LeaseToken) error
	}
	for name, open := range map[string]func(*testing.T, *testnet.Sim) []anyLock{
		"keyed lock": func(t *testing.T, net *testnet.Sim) (all []anyLock) {
			for _, l := range openKeyedLocks(t, net, 3) {
				try := func(ctx context.Context) (*collections.Lease, bool, error) { return l.TryAcquire(ctx, "order 7") }
				all = append(all, anyLock{try, l.ExtendLease, l.ReleaseLease})
			}
			return all
		},
		"lock": func(t *testing.T, net *testnet.Sim) (all []anyLock) {
			for _, l := range openLocks(t, net.Net) {
				net.WaitFor("three voters", func() bool { return l.Status().Group.Voters == 3 })
				all = append(all, anyLock{l.TryAcquire, l.ExtendLease, l.ReleaseLease})
			}
			return all
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
				locks, ctx := open(t, net), t.Context()
				try := func(node int, want bool) *collections.Lease {
					t.Helper()
					lease, ok, err := locks[node].try(ctx)
					if err != nil || ok != want {
						t.Fatalf("TryAcquire returned %v, %v", ok, err)
					}
					return lease
				}
				lease := try(0, true)
				token := mustDetach(t, lease, 15*time.Second)
				<-lease.Done()
				checkLost(t, "Release of a detached lease", lease.Release(ctx))
				net.Close(0)
				time.Sleep(13 * time.Second) // longer than the lease time
				try(1, false)
				checkForgeriesFail(t, token, func(forged collections.LeaseToken) error { return locks[1].release(ctx, forged) })
				checkNoError(t, locks[1].extend(ctx, token, 5*time.Second))
				time.Sleep(4 * time.Second)
				try(2, false)
				time.Sleep(2 * time.Second)
				checkLost(t, "an expired token", locks[1].extend(ctx, token, time.Second))

				next := try(2, true)
				checkLost(t, "the earlier token", locks[1].release(ctx, token))
				token = mustDetach(t, next, time.Hour)
				checkNoError(t, locks[1].release(ctx, token))
				if last := try(1, true); last.Token() <= next.Token() || strings.ContainsAny(string(token), "/+= ") {
					t.Errorf("fencing token %d after %d, lease token %q", last.Token(), next.Token(), token)
				}
			})
		})
	}
}
