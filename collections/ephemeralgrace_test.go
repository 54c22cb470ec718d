package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/status"
)

const entryGraceText = "the map creates no ephemeral entry for another"

// startWithMap starts members that also have a map, and returns the map of the first one.
func (h *lockHosts) startWithMap(members ...int) (m *counterMap) {
	h.start(members...)
	for _, i := range slices.Backward(members) {
		m = must(collections.NewMap[string, int](h.net.Node(h.nodes[i]), "m", h.opts...))
	}
	waitOnline(h.t, m)
	return m
}

func (h *lockHosts) mapClient(opts ...collections.Option) *collections.MapClient[string, int] {
	return must(collections.NewMapClient[string, int](h.addNode(), "m", opts...))
}

func TestMapOutwaitsForgottenOwner(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name   string
		lease  time.Duration
		client bool // the next owner is a client with the same lease time
	}{{"member", entryLease, false}, {"client", entryLease, true}, {"long lease of the clients", time.Minute, true}} {
		t.Run(x.name, func(t *testing.T) {
			withLockHosts(t, func(t *testing.T, h *lockHosts) {
				h.startWithMap(0, 1, 2)
				first := mustOwn(t, h.mapClient(collections.LeaseTime(x.lease)), "k")
				h.net.Partition([]int{h.net.Len() - 1})
				h.kill(0, 1, 2)
				var next entryOwner = h.startWithMap(0, 1, 2)
				if x.client {
					next = h.mapClient(collections.LeaseTime(x.lease))
				}
				if chans.Ready(first.Done()) {
					t.Fatal("the first lease ended during the restart")
				}
				start := time.Now()
				mustOwn(t, next, "k")
				if d := time.Since(start); !chans.Ready(first.Done()) || d > x.lease+time.Second {
					t.Errorf("the second entry took %v; first lease ended: %v", d, chans.Ready(first.Done()))
				}
			})
		})
	}
}

// The survivor misses an entry, and has a call of its own in flight when it recovers the map.
func TestMapOutwaitsOwnerAfterLossyFork(t *testing.T) {
	t.Parallel()
	withLockHosts(t, func(t *testing.T, h *lockHosts) {
		m := h.startWithMap(0, 1, 2)
		owner := h.mapClient()
		mustRelease(t, mustOwn(t, owner, "k"))
		h.net.Partition([]int{h.nodes[0]})
		second := make(chan *collections.Lease, 1)
		startGoroutine(t, func(ctx context.Context) {
			var lease *collections.Lease
			for err := groups.ErrOffline; errors.Is(err, groups.ErrOffline); {
				lease, _, err = m.PutEphemeral(ctx, "k", 2)
			}
			second <- lease
		})
		first := mustOwn(t, owner, "k")
		time.Sleep(time.Second)
		h.net.Partition([]int{h.net.Len() - 1})
		h.kill(1, 2)
		h.startWithMap(1, 2)
		if chans.Ready(first.Done()) {
			t.Fatal("the first lease ended during the recovery")
		}
		if lease := <-second; lease == nil || !chans.Ready(first.Done()) {
			t.Errorf("second lease: %v; first lease ended: %v", lease, chans.Ready(first.Done()))
		}
	})
}

// A client sends concurrent writes in batches, which mix ordinary and ephemeral entries.
func TestGracePeriodDelaysOnlyEphemeralEntries(t *testing.T) {
	t.Parallel()
	withLockHosts(t, func(t *testing.T, h *lockHosts) {
		m, client := h.startWithMap(0, 1, 2), h.mapClient()
		wantNote := func(want bool) {
			t.Helper()
			hasCode := func(g status.Group) bool {
				return g.Name == "map m" && slices.Contains(g.NoteCodes, status.CodeLockGracePeriod)
			}
			if s := m.Status(); strings.Contains(s.Note, entryGraceText) != want || slices.ContainsFunc(h.net.Node(0).Status().Groups, hasCode) != want {
				t.Errorf("want a note: %v; got %q", want, s.Note)
			}
		}
		must(client.Put(t.Context(), "first", 0))
		wantNote(false)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		var calls sync.WaitGroup
		for i := range 20 {
			calls.Go(func() {
				_, _, err := []entryOwner{m, client}[min(i, 1)].PutEphemeral(ctx, fmt.Sprint("ephemeral", i), i)
				if !errors.Is(err, collections.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), entryGraceText) {
					t.Errorf("PutEphemeral: %v", err)
				}
			})
			calls.Go(func() {
				for range 10 {
					if _, err := client.Put(ctx, fmt.Sprint("ordinary", i), i); err != nil {
						t.Errorf("Put: %v", err)
					}
				}
			})
		}
		calls.Wait()
		wantNote(true)
		time.Sleep(entryLease)
		wantNote(false)
	})
}

func TestMapOnDiskHasNoGracePeriod(t *testing.T) {
	t.Parallel()
	withLockHosts(t, func(t *testing.T, h *lockHosts) {
		var m *counterMap
		for i := range 3 {
			h.open(i, mosaik.WithStorage(diskStore{logstore.Memory()}))
			m = must(collections.NewMap[string, int](h.net.Node(i), "m", h.opts...))
		}
		waitOnline(t, m)
		start := time.Now()
		mustOwn(t, m, "k")
		if d := time.Since(start); d > 2*time.Second {
			t.Errorf("PutEphemeral took %v", d)
		}
	})
}
