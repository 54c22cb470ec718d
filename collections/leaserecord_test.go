package collections_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// oneHost is a simulated network whose nodes share a same-host registry.
type oneHost struct {
	*testnet.Sim
	registry string
}

func withOneHost(t *testing.T, do func(t *testing.T, h oneHost)) {
	synctest.Test(t, func(t *testing.T) {
		registry := filepath.Join(t.TempDir(), "registry") // the registry creates it with the mode that it needs
		do(t, oneHost{testnet.Simulated(t, 0), registry})
	})
}

func (h oneHost) add(opts ...mosaik.Option) *mosaik.Network {
	return h.Add(append(opts, func(c *node.Config) error {
		c.Registry, c.Discovery.RegistryDir = true, h.registry
		return nil
	})...)
}

func (h oneHost) records() []string {
	return must(filepath.Glob(filepath.Join(h.registry, "*", "leases", "*", "*")))
}

// leaser grants the detached leases of one key.
type leaser struct {
	grant   func(context.Context, time.Duration) (collections.LeaseToken, bool, error)
	extend  func(context.Context, collections.LeaseToken, time.Duration) error
	release func(context.Context, collections.LeaseToken) error
}

func lockLeaser(t *testing.T, n *mosaik.Network) leaser {
	waitOnline(t, must(collections.NewLock(n, "l", collections.ExpectMembers(1))))
	l := must(collections.NewLockClient(n, "l"))
	grant := func(ctx context.Context, d time.Duration) (collections.LeaseToken, bool, error) {
		return l.AcquireLease(ctx, d, 0)
	}
	return leaser{grant, l.ExtendLease, l.ReleaseLease}
}

func mapLeaser(t *testing.T, n *mosaik.Network) leaser {
	m := must(collections.NewMap[string, int](n, "m", collections.ExpectMembers(1)))
	waitOnline(t, m)
	grant := func(ctx context.Context, d time.Duration) (collections.LeaseToken, bool, error) {
		return m.PutLeased(ctx, "k", 1, d)
	}
	return leaser{grant, m.ExtendLease, m.ReleaseLease}
}

// withLeasers runs a test on one host, for a lock and for a map.
func withLeasers(t *testing.T, do func(t *testing.T, h oneHost, open func(*mosaik.Network) leaser)) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T, *mosaik.Network) leaser{"lock": lockLeaser, "map": mapLeaser} {
		t.Run(name, func(t *testing.T) {
			withOneHost(t, func(t *testing.T, h oneHost) {
				do(t, h, func(n *mosaik.Network) leaser { return open(t, n) })
			})
		})
	}
}

func (l leaser) mustGrant(t *testing.T, lease time.Duration) collections.LeaseToken {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	token, ok, err := l.grant(ctx, lease)
	if !ok {
		t.Fatalf("no grant: %v", err)
	}
	return token
}

func (l leaser) wantGrantAtOnce(t *testing.T) collections.LeaseToken {
	t.Helper()
	start := time.Now()
	token := l.mustGrant(t, time.Minute)
	if d := time.Since(start); d > 200*time.Millisecond {
		t.Errorf("the grant took %v", d)
	}
	return token
}

// A restarted server grants no lease before the previous one has ended, and waits no longer than that. After a crash, it may wait for
// a lease that was released in the last second, and for one second more.
func TestOneHostOutwaitsExactlyTheRecordedLeases(t *testing.T) {
	withLeasers(t, func(t *testing.T, h oneHost, open func(*mosaik.Network) leaser) {
		const precision = 200 * time.Millisecond
		random := rand.New(rand.NewPCG(tier.Seed(), 0))
		anyLease := func() time.Duration { return time.Duration(3+random.IntN(20)) * time.Second }
		anyPause := func() time.Duration { return time.Duration(random.IntN(2)) * 1100 * time.Millisecond }
		server := open(h.add())
		var earliest, latest time.Time // bounds of the next grant
		for round := range 30 {
			lease, asked := anyLease(), time.Now()
			token := server.mustGrant(t, lease)
			if now := time.Now(); now.Before(earliest) || now.Sub(asked) > max(latest.Sub(asked), 0)+precision {
				t.Fatalf("round %d: granted after %v, want %v to %v", round, now.Sub(asked), earliest.Sub(asked), latest.Sub(asked))
			}
			earliest = time.Now().Add(lease - precision)
			latest = time.Now().Add(lease)
			if random.IntN(2) == 0 {
				time.Sleep(anyPause())
				lease = anyLease()
				earliest = time.Now().Add(lease)
				checkNoError(t, server.extend(t.Context(), token, lease))
				latest = time.Now().Add(max(lease, time.Until(latest)))
			}
			end := earliest.Add(precision)
			if random.IntN(2) == 0 {
				checkNoError(t, server.release(t.Context(), token))
				earliest, end = time.Time{}, time.Time{}
			}
			pause, crashes := anyPause(), random.IntN(2) == 0
			time.Sleep(pause)
			latest = latest.Add(time.Second)
			if pause > 0 || !crashes {
				latest = end
			}
			for range 1 + random.IntN(2) { // a server that grants nothing must pass the records on
				if crashes {
					h.Kill(0)
				} else {
					h.Close(0)
				}
				h.Restart(0)
				server = open(h.Node(0))
			}
		}
	})
}

func TestReleaseThroughAnotherMemberEndsRecord(t *testing.T) {
	withLeasers(t, func(t *testing.T, h oneHost, open func(*mosaik.Network) leaser) {
		first, second := open(h.add()), open(h.add())
		token := first.wantGrantAtOnce(t)
		h.Close(0)
		checkNoError(t, second.release(t.Context(), token))
		h.Close(1)
		if records := h.records(); len(records) > 0 {
			t.Errorf("the registry has %v", records)
		}
		open(h.add()).wantGrantAtOnce(t)
	})
}

func TestServerOnDiskIgnoresRecords(t *testing.T) {
	withLeasers(t, func(t *testing.T, h oneHost, open func(*mosaik.Network) leaser) {
		open(h.add()).wantGrantAtOnce(t)
		h.Close(0)
		open(h.add(mosaik.WithStorage(diskStore{logstore.Memory()}))).wantGrantAtOnce(t)
	})
}

func TestDeletingRecordsEndsGracePeriod(t *testing.T) {
	withLeasers(t, func(t *testing.T, h oneHost, open func(*mosaik.Network) leaser) {
		open(h.add()).mustGrant(t, time.Hour)
		h.Close(0)
		server, dir := open(h.add()), filepath.Dir(h.records()[0])
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, _, err := server.grant(ctx, time.Second); !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), dir) {
			t.Errorf("got %v, want an error that names %s", err, dir)
		}
		checkNoError(t, os.RemoveAll(dir))
		server.wantGrantAtOnce(t)
	})
}

func TestLeaseIsNotConfirmedWithoutRecord(t *testing.T) {
	withLeasers(t, func(t *testing.T, h oneHost, open func(*mosaik.Network) leaser) {
		server := open(h.add())
		token := server.mustGrant(t, time.Minute)
		dir := filepath.Dir(h.records()[0])
		checkNoError(t, errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)))
		for _, want := range []error{collections.ErrOutcomeUnknown, collections.ErrNotApplied} {
			if err := server.extend(t.Context(), token, time.Hour); !errors.Is(err, want) || !strings.Contains(err.Error(), "MOSAIK_REGISTRY") {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		checkNoError(t, os.Remove(dir))
		checkNoError(t, server.extend(t.Context(), token, time.Hour))
	})
}

// Renewals keep the record current, also if the server spans hosts and its successor does not.
func TestOneHostOutwaitsRenewedLease(t *testing.T) {
	t.Parallel()
	for _, reach := range []mosaik.Reach{mosaik.Host, mosaik.LAN} {
		t.Run(fmt.Sprint(reach), func(t *testing.T) {
			withOneHost(t, func(t *testing.T, h oneHost) {
				server := h.add(mosaik.WithReach(reach), mosaik.WithoutMDNS())
				lockLeaser(t, server)
				mapLeaser(t, server)
				client := h.add()
				lock := must(must(collections.NewLockClient(client, "l")).Acquire(t.Context()))
				entry := mustOwn(t, must(collections.NewMapClient[string, int](client, "m")), "k")
				time.Sleep(time.Minute)
				h.Partition([]int{1})
				h.Close(0)
				next := h.add()
				var grants sync.WaitGroup
				for held, successor := range map[*collections.Lease]leaser{lock: lockLeaser(t, next), entry: mapLeaser(t, next)} {
					if chans.Ready(held.Done()) {
						t.Fatal("the first lease ended during the restart")
					}
					grants.Go(func() {
						if _, ok, err := successor.grant(t.Context(), time.Second); !ok || !chans.Ready(held.Done()) {
							t.Errorf("granted: %v, %v; first lease ended: %v", ok, err, chans.Ready(held.Done()))
						}
					})
				}
				grants.Wait()
			})
		})
	}
}
