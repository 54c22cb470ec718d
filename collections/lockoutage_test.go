package collections_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestLockOrderSurvivesQuorumLoss(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	for _, role := range []string{"observers", "clients", "mixed"} {
		for _, fault := range []string{"pause", "partition"} {
			t.Run(fmt.Sprint(role, "/", fault), func(t *testing.T) {
				withSim(t, 7, func(t *testing.T, net *testnet.Sim) {
					var voters []*collections.Lock
					for i := range 3 {
						voters = append(voters, must(collections.NewLock(net.Node(i), "l", collections.ExpectMembers(3))))
					}
					net.WaitFor("three voters", func() bool { return voters[2].Status().Group.Voters == 3 })
					var callers []lockAcquirer
					for i := 3; i < 7; i++ {
						if role == "clients" || role == "mixed" && i%2 == 0 {
							callers = append(callers, mustConnect[*collections.LockClient](t)(collections.NewLockClient(net.Node(i), "l")))
						} else {
							callers = append(callers, mustOpen[*collections.Lock](t)(collections.NewLock(net.Node(i), "l", collections.Observer())))
						}
					}
					if role == "mixed" {
						callers = append(callers, voters[0], voters[2])
					}
					mustAcquire(t, voters[2])
					checkLockOrder(t, callers, func() {
						defer net.Heal()
						for i := range 2 {
							if fault == "partition" {
								net.Isolate(i)
							} else {
								net.Pause(i)
								defer net.Resume(i)
							}
						}
						time.Sleep(30 * time.Second)
					})
				})
			})
		}
	}
}

func TestLockPassesWaiterThatDoesNotReconnect(t *testing.T) {
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		locks := openOnThreeNodes(t, net, collections.NewLock)
		mustAcquire(t, locks[0])
		ctx, cancel := context.WithTimeout(t.Context(), 70*time.Second)
		defer cancel()
		go locks[0].Acquire(ctx)
		time.Sleep(time.Second)
		net.Isolate(0)
		net.Pause(1)
		time.AfterFunc(30*time.Second, func() { net.Resume(1) })
		_, err := locks[2].Acquire(ctx)
		checkNoError(t, err)
	})
}

// A waiter that is gone neither delays a call that starts after an outage, nor makes an earlier call miss its deadline.
func TestLockOutageRespectsDeadline(t *testing.T) {
	for _, early := range []bool{false, true} {
		withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
			locks := openOnThreeNodes(t, net, collections.NewLock)
			mustAcquire(t, locks[0])
			startGoroutine(t, func(ctx context.Context) { _, _ = locks[0].Acquire(ctx) })
			time.Sleep(time.Second)
			net.Kill(0)
			net.Pause(1)
			time.AfterFunc(time.Minute, func() { net.Resume(1) })
			timeout := 74 * time.Second
			if !early {
				time.Sleep(time.Minute)
				waitOnline(t, locks[2])
				timeout = 2 * time.Second
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err := locks[2].Acquire(ctx)
			checkNoError(t, err)
		})
	}
}

// hangingStore is a store whose Submit blocks while hangs is set.
type hangingStore struct {
	logstore.Store
	hangs atomic.Bool
}

func (s *hangingStore) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := s.Store.Open(group, notify)
	return hangingLog{l, s}, err
}

type hangingLog struct {
	logstore.Log
	store *hangingStore
}

func (l hangingLog) Submit(b logstore.Batch) (uint64, bool, error) {
	for l.store.hangs.Load() {
		time.Sleep(100 * time.Millisecond)
	}
	return l.Log.Submit(b)
}

func TestLeaseEndsWhileRenewalIsBlocked(t *testing.T) {
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		open := func(i int, opts ...collections.Option) *collections.Lock {
			return must(collections.NewLock(net.Node(i), "l", append(opts, collections.ExpectMembers(3), collections.LeaseTime(2*time.Second))...))
		}
		next, _ := open(0), open(1)
		waitOnline(t, next)
		store := &hangingStore{Store: logstore.Memory()}
		holder := open(2, collections.WithStorage(store))
		net.WaitFor("three voters", func() bool { return holder.Status().Online && holder.Status().Group.Voters == 3 })
		done := mustAcquire(t, holder).Done() // a later call of Done would check the deadline itself
		store.hangs.Store(true)
		defer store.hangs.Store(false)
		mustAcquire(t, next)
		if !chans.Ready(done) {
			t.Error("another node has the lock before Done is closed")
		}
	})
}
