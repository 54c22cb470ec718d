package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

const graceText = "the lock grants nothing for another"

// lockHosts has the three members of a lock, each on its own host.
type lockHosts struct {
	t     *testing.T
	net   *testnet.Sim
	opts  []collections.Option
	nodes [3]int // indexes in net
	locks [3]*collections.Lock
}

func withLockHosts(t *testing.T, do func(t *testing.T, h *lockHosts), opts ...collections.Option) {
	synctest.Test(t, func(t *testing.T) {
		do(t, &lockHosts{t: t, net: testnet.Simulated(t, 0), opts: append(opts, collections.ExpectMembers(3))})
	})
}

// addNode starts a node that has the members as its peers.
func (h *lockHosts) addNode(opts ...mosaik.Option) *mosaik.Network {
	return h.net.Add(append(opts, mosaik.WithReach(mosaik.LAN), mosaik.WithoutMDNS(), mosaik.WithPeers("/memory/1", "/memory/2", "/memory/3"))...)
}

func (h *lockHosts) open(i int, opts ...mosaik.Option) {
	h.nodes[i] = h.net.Len()
	// With the same key, a restarted node proves that its predecessor has exited.
	opts = append(opts, mosaik.WithListen(fmt.Sprint("/memory/", i+1)), mosaik.WithSeed(fmt.Sprint("host", i)))
	h.locks[i] = must(collections.NewLock(h.addNode(opts...), "l", h.opts...))
}

// start starts members, and waits until they are online.
func (h *lockHosts) start(members ...int) {
	for _, i := range members {
		h.open(i)
	}
	for _, i := range members {
		waitOnline(h.t, h.locks[i])
	}
}

func (h *lockHosts) kill(members ...int) {
	for _, i := range members {
		h.net.Kill(h.nodes[i])
	}
}

func (h *lockHosts) client(opts ...collections.Option) *collections.LockClient {
	return must(collections.NewLockClient(h.addNode(), "l", opts...))
}

// isolatedHolder returns the lease of a client that has just been partitioned.
func (h *lockHosts) isolatedHolder(opts ...collections.Option) *collections.Lease {
	node := h.net.Len()
	lease := must(h.client(opts...).Acquire(h.t.Context()))
	time.Sleep(time.Second) // replaces the initial lease
	h.net.Partition([]int{node})
	return lease
}

func (h *lockHosts) awaitLossyFork(i int) {
	h.net.WaitFor("a lossy fork", func() bool {
		s := h.locks[i].Status()
		return s.Online && slices.ContainsFunc(s.Group.Lineage, func(a groups.Ancestor) bool { return a.Lossy })
	})
}

type lockTrier interface {
	TryAcquire(context.Context) (*collections.Lease, bool, error)
}

// timeToAcquire returns how long TryAcquire takes to get a lock that must not have a known holder. It releases the lock.
func timeToAcquire(t *testing.T, l lockTrier) time.Duration {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	start := time.Now()
	lease, ok, err := l.TryAcquire(ctx)
	if !ok {
		t.Fatalf("TryAcquire: false, %v", err)
	}
	defer mustRelease(t, lease)
	return time.Since(start)
}

func wantNoGrace(t *testing.T, when string, l lockTrier) {
	t.Helper()
	if d := timeToAcquire(t, l); d > 2*time.Second {
		t.Errorf("%s, TryAcquire took %v", when, d)
	}
}

func TestLockOutwaitsForgottenHolder(t *testing.T) {
	t.Parallel()
	long := []collections.Option{collections.LeaseTime(time.Minute)}
	for _, x := range []struct {
		name            string
		members, holder []collections.Option
		client          bool // the next caller is a client with the options of the holder
	}{
		{name: "member"},
		{name: "client", client: true},
		{name: "long lease of the members", members: long, holder: long},
		{name: "long lease of the clients", holder: long, client: true},
	} {
		t.Run(x.name, func(t *testing.T) {
			withLockHosts(t, func(t *testing.T, h *lockHosts) {
				h.start(0, 1, 2)
				first := h.isolatedHolder(x.holder...)
				h.kill(0, 1, 2)
				h.start(0, 1, 2)
				var next lockTrier = h.locks[0]
				if x.client {
					next = h.client(x.holder...)
				}
				if chans.Ready(first.Done()) {
					t.Fatal("the first lease ended during the restart")
				}
				d := timeToAcquire(t, next)
				if !chans.Ready(first.Done()) {
					t.Errorf("the lock has two holders after %v", d)
				}
				if x.holder == nil && d > 11*time.Second {
					t.Errorf("TryAcquire took %v", d)
				}
			}, x.members...)
		})
	}
}

func TestLockExplainsGracePeriod(t *testing.T) {
	t.Parallel()
	withLockHosts(t, func(t *testing.T, h *lockHosts) {
		h.start(0, 1, 2)
		var keyed *collections.KeyedLock
		for _, node := range h.nodes {
			keyed = must(collections.NewKeyedLock(h.net.Node(node), "k", h.opts...))
		}
		waitOnline(t, keyed)
		client := h.client()
		for name, call := range map[string]func(context.Context) error{
			"Acquire":           func(ctx context.Context) error { _, err := h.locks[0].Acquire(ctx); return err },
			"TryAcquire":        func(ctx context.Context) error { _, _, err := h.locks[1].TryAcquire(ctx); return err },
			"keyed TryAcquire":  func(ctx context.Context) error { _, _, err := keyed.TryAcquire(ctx, "a"); return err },
			"client Acquire":    func(ctx context.Context) error { _, err := client.Acquire(ctx); return err },
			"client TryAcquire": func(ctx context.Context) error { _, _, err := client.TryAcquire(ctx); return err },
			"AcquireLease":      func(ctx context.Context) error { _, _, err := client.AcquireLease(ctx, time.Second, 0); return err },
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := call(ctx)
			cancel()
			if !errors.Is(err, collections.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), graceText) {
				t.Errorf("%s: %v", name, err)
			}
		}
		wantNotes := func(want bool) {
			t.Helper()
			if note := h.locks[0].Status().Note; strings.Contains(note, graceText) != want {
				t.Errorf("note of the lock: %q", note)
			}
			if codes := h.net.Node(0).Status().Groups[0].NoteCodes; slices.Contains(codes, status.CodeLockGracePeriod) != want {
				t.Errorf("codes of the group: %q", codes)
			}
		}
		wantNotes(true)
		time.Sleep(10 * time.Second)
		wantNotes(false)
	})
}

// The members have not seen the start of the history if they join from a snapshot.
func TestRollingRestartCausesNoGracePeriod(t *testing.T) {
	t.Parallel()
	for _, fork := range []bool{false, true} {
		for _, compact := range []bool{false, true} {
			t.Run(fmt.Sprintf("fork=%v,compact=%v", fork, compact), func(t *testing.T) {
				var opts []collections.Option
				if compact {
					opts = append(opts, collections.WithGroup(groups.WithRetention(groups.Retention{Keep: 4, MaxEntries: 16})))
				}
				withLockHosts(t, func(t *testing.T, h *lockHosts) {
					h.start(0, 1, 2)
					if fork {
						time.Sleep(time.Minute)
						h.kill(1, 2)
						h.start(1, 2)
						h.awaitLossyFork(0)
					}
					time.Sleep(15 * time.Second) // the lock is idle during its grace period
					for i := range 3 {
						other := h.locks[(i+1)%3]
						for n := 0; compact && n < 30; n++ {
							wantNoGrace(t, "before a restart", other)
						}
						h.net.Close(h.nodes[i])
						h.start(i)
						h.net.WaitFor("a ready member", func() bool { return h.locks[i].Status().Group.Ready })
						if compact && !h.locks[i].Status().Group.LogCut {
							t.Fatal("the member has joined without a snapshot")
						}
						if fork && compact { // a grant tells the member when the period has started
							wantNoGrace(t, "beside a restarted member", other)
						}
						wantNoGrace(t, "after a restart", h.locks[i])
					}
				}, opts...)
			})
		}
	}
}

// The survivor misses a grant, and has an attempt of its own in flight when it recovers the lock.
func TestLockOutwaitsHolderAfterLossyFork(t *testing.T) {
	t.Parallel()
	for _, caller := range []string{"member", "client"} {
		t.Run(caller, func(t *testing.T) {
			withLockHosts(t, func(t *testing.T, h *lockHosts) {
				h.start(0, 1, 2)
				var next lockAcquirer = h.locks[0]
				if caller == "client" {
					next = must(collections.NewLockClient(h.net.Node(h.nodes[0]), "l"))
				}
				mustRelease(t, must(next.Acquire(t.Context())))
				holderNode := h.net.Len()
				holder := h.client()
				mustRelease(t, must(holder.Acquire(t.Context())))

				h.net.Partition([]int{h.nodes[0]})
				second := make(chan *collections.Lease, 1)
				startGoroutine(t, func(ctx context.Context) {
					lease, _ := next.Acquire(ctx)
					second <- lease
				})
				first := must(holder.Acquire(t.Context()))
				time.Sleep(time.Second)
				h.net.Partition([]int{holderNode})
				h.kill(1, 2)
				h.start(1, 2)
				h.awaitLossyFork(0)
				if chans.Ready(first.Done()) {
					t.Fatal("the first lease ended during the recovery")
				}
				if lease := <-second; chans.Ready(lease.Done()) || !chans.Ready(first.Done()) {
					t.Errorf("second lease ended: %v; first lease ended: %v", chans.Ready(lease.Done()), chans.Ready(first.Done()))
				}
			})
		})
	}
}

func TestGracePeriodCoversLeasesThatSurvivorHasSeen(t *testing.T) {
	t.Parallel()
	withLockHosts(t, func(t *testing.T, h *lockHosts) {
		h.start(0, 1, 2)
		client := h.client()
		token, _, err := client.AcquireLease(t.Context(), time.Minute, 0)
		checkNoError(t, err)
		checkNoError(t, client.ReleaseLease(t.Context(), token))
		time.Sleep(time.Second)
		h.kill(1, 2)
		h.start(1, 2)
		h.awaitLossyFork(0)
		if d := timeToAcquire(t, h.locks[0]); d < 55*time.Second || d > 61*time.Second {
			t.Errorf("TryAcquire took %v, want about a minute", d)
		}
	})
}

// diskStore is a store in memory that claims to be durable.
type diskStore struct{ logstore.Store }

func (diskStore) Durable() bool { return true }

func TestLockWithoutGracePeriod(t *testing.T) {
	t.Parallel()
	t.Run("one host", func(t *testing.T) {
		withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
			wantNoGrace(t, "after the bootstrap", openOnThreeNodes(t, net, collections.NewLock)[0])
		})
	})
	t.Run("lossless fork", func(t *testing.T) {
		withLockHosts(t, func(t *testing.T, h *lockHosts) {
			h.start(0, 1)
			time.Sleep(time.Minute)
			h.kill(1)
			h.start(1)
			if lineage := h.locks[1].Status().Group.Lineage; len(lineage) != 1 || lineage[0].Lossy {
				t.Fatalf("lineage: %+v", lineage)
			}
			wantNoGrace(t, "after the fork", h.locks[1])
		})
	})
	t.Run("on disk", func(t *testing.T) {
		withLockHosts(t, func(t *testing.T, h *lockHosts) {
			for i := range 3 {
				h.open(i, mosaik.WithStorage(diskStore{logstore.Memory()}))
			}
			waitOnline(t, h.locks[0])
			wantNoGrace(t, "after the bootstrap", h.locks[0])
		})
	})
}
