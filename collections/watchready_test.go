package collections_test

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// collectChanges runs a watch in the background. The result waits for a second, and returns the changes since its previous call.
func collectChanges(watch iter.Seq[collections.Change[string, int]]) func() []string {
	changes := make(chan string, 100)
	go func() {
		for c := range watch {
			if c.Key == "" {
				changes <- c.Kind.String()
			} else {
				changes <- fmt.Sprintf("%v %s %d>%d", c.Kind, c.Key, c.Old, c.New)
			}
		}
	}()
	return func() (all []string) {
		time.Sleep(time.Second)
		for len(changes) > 0 {
			all = append(all, <-changes)
		}
		return all
	}
}

type mapWatcher interface {
	Watch(context.Context, collections.Version) iter.Seq[collections.Change[string, int]]
	WatchKey(context.Context, string, collections.Version) iter.Seq[collections.Change[string, int]]
	WatchPrefix(context.Context, string, collections.Version) iter.Seq[collections.Change[string, int]]
}

func TestWatchWithReady(t *testing.T) {
	withOwners(t, func(t *testing.T, net *testnet.Sim, m *counterMap, owner entryOwner) {
		ctx, w := collections.WithReady(t.Context()), owner.(mapWatcher)
		must(m.Put(ctx, "a/1", 1))
		resume := m.Resume()
		must(m.Put(ctx, "a/2", 2))
		time.Sleep(time.Second)
		all, prefix, missing := collectChanges(w.Watch(ctx, 0)), collectChanges(w.WatchPrefix(ctx, "a/", 0)), collectChanges(w.WatchKey(ctx, "b", 0))
		plain := collectChanges(w.Watch(t.Context(), 0))
		const initial = "[put a/1 0>1 put a/2 0>2 ready]"
		expect(t, initial+" "+initial+" [ready] [put a/1 0>1 put a/2 0>2]")(all(), prefix(), missing(), plain())
		expect(t, "[put a/2 0>2 ready]")(collectChanges(w.Watch(ctx, resume))())
		expect(t, "[ready]")(collectChanges(w.Watch(ctx, m.Resume()))())
		for c := range w.WatchKey(ctx, "b", 0) {
			resume = c.Resume
			break
		}
		must(m.Put(ctx, "b", 3))
		expect(t, "[put b 0>3] [] [put b 0>3]")(all(), prefix(), missing())
		expect(t, "[put b 0>3 ready]")(collectChanges(w.Watch(ctx, resume))())
	})
}

func TestReadyFollowsReset(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		m := openCounters(t, net.Node(0))
		must(m.Put(t.Context(), "old", 1))
		changes := collectChanges(connectCounters(t, net.Node(1)).Watch(collections.WithReady(t.Context()), 0))
		expect(t, "[put old 0>1 ready]")(changes())
		checkNoError(t, m.Close())
		openCounters(t, net.Node(0))
		time.Sleep(10 * time.Second)
		expect(t, "[reset ready]")(changes())
	})
}

func TestReadyWaitsForNewReplica(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		must(openCounters(t, net.Node(0)).Put(t.Context(), "k", 1))
		late := must(collections.NewMap[string, int](net.Node(1), "m"))
		changes := collectChanges(late.Watch(collections.WithReady(t.Context()), 0))
		time.Sleep(10 * time.Second)
		expect(t, "[put k 0>1 ready]")(changes())
	})
}

func TestWatchWithWrongTypeLogsReason(t *testing.T) {
	withDuplicateWorld(t, func(w *duplicateWorld) {
		must(w.sums.Put(w.Context(), "a/1", 1))
		wrong := must(collections.NewMapClient[string, string](w.node, "sums"))
		for i, watch := range []iter.Seq[collections.Change[string, string]]{
			wrong.Watch(w.Context(), 0),
			wrong.WatchPrefix(w.Context(), "a/", 0),
			wrong.WatchPrefix(collections.WithReady(w.Context()), "empty/", 0),
		} {
			for c := range watch {
				w.Fatalf("watch %d has delivered %+v", i, c)
			}
			w.wantLogged("a watch has ended", i+1)
			w.wantLogged(collections.ErrTypeMismatch.Error(), i+1)
		}
	})
}

// A new replica replays the log, but its watches start with the current elements.
func TestWatchOmitsDeletedEntries(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		first := openCounters(t, net.Node(0))
		must(first.Put(t.Context(), "deleted", 1))
		must(first.Put(t.Context(), "k", 2))
		must(first.Delete(t.Context(), "deleted"))
		late := must(collections.NewMap[string, int](net.Node(1), "m"))
		const ofNoHistory = ^collections.Version(0)
		all, key := collectChanges(late.Watch(t.Context(), 0)), collectChanges(late.WatchKey(t.Context(), "deleted", 0))
		reset := collectChanges(late.Watch(t.Context(), ofNoHistory))
		time.Sleep(10 * time.Second)
		expect(t, "[put k 0>2] [] [reset put k 0>2]")(all(), key(), reset())
	})
}
