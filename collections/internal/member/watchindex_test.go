package member

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

func applyPut(m *stateMachine, key string, size int) {
	op := replica.Op{Act: replica.Put, Key: replica.Text(key), Value: replica.Text(strings.Repeat("x", size))}
	m.Apply(groups.ApplyContext{Index: groups.Index(m.data.Applied().Version + 1)}, replica.Command{Do: []replica.Op{op}})
}

func TestWatchIndexWakesOnlyMatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newStateMachine(engine.KindMap, new(instance))
		matches := make(map[*keyWatcher]bool)
		for f, want := range map[replica.KeyFilter]bool{
			{Key: "a"}: true, {Key: "ab"}: true, {Key: "ab", Exact: true}: true,
			{Key: "b"}: false, {Key: "abc"}: false, {Key: "a", Exact: true}: false,
		} {
			w := &keyWatcher{filter: f}
			w.subscribe(t.Context(), m)
			matches[w] = want
		}
		applyPut(m, "ab", 1)
		for _, progress := range []bool{false, true} {
			synctest.Wait()
			for w, match := range matches {
				if woken := w.woken.Err() != nil; woken != (match || progress) {
					t.Errorf("%+v, progress due %v: woken is %v", w.filter, progress, woken)
				}
			}
			time.Sleep(maxProgressDelay)
		}
	})
}

func TestWatchIndexLimitsIdleFilters(t *testing.T) {
	m := newStateMachine(engine.KindMap, new(instance))
	watch := func(key string) {
		w := &keyWatcher{filter: replica.KeyFilter{Key: key}}
		w.subscribe(t.Context(), m)
		w.unsubscribe()
	}
	watch("oldest")
	for i := range maxIdleFilters {
		watch(fmt.Sprintf("%04d", i))
	}
	watch(strings.Repeat("x", maxIdleFilterKey+1))
	if x := m.watches; len(x.filters) != maxIdleFilters || !slices.Equal(x.lengths, []int{4}) {
		t.Errorf("%d filters with the lengths %v", len(x.filters), x.lengths)
	}
}

// A read returns exactly the matching changes. It may fail only if the replica has dropped one of them, or if the read is
// more than one matching change behind and an unfiltered read fails too.
func TestWatchIndexReadsMatchingChanges(t *testing.T) {
	m, rng := newStateMachine(engine.KindMap, new(instance)), rand.New(rand.NewPCG(1, 2))
	log := (&keyWatcher{filter: replica.KeyFilter{Key: "a"}}).subscribe(t.Context(), m)
	var versions []uint64
	for v := uint64(1); v < 2000; v++ {
		if v/200%2 == 0 && rng.IntN(2) == 0 {
			applyPut(m, "a", 1)
			versions = append(versions, v)
		} else {
			applyPut(m, "b", 32<<10)
		}
		from := v - rng.Uint64N(min(v, 300))
		first, _ := slices.BinarySearch(versions, from+1)
		want, needed := versions[first:], from
		if len(want) == 1 {
			needed = want[0] - 1
		}
		_, retained := m.data.ChangesAfter(needed)
		got, ok := log.ChangesAfter(m.data, from)
		equal := slices.EqualFunc(got, want, func(c replica.Change, v uint64) bool { return c.Version == v })
		if ok && !equal || !ok && (retained || len(want) == 0) {
			t.Fatalf("from %d to %d: %d changes and %v, want %d changes", from, v, len(got), ok, len(want))
		}
	}
}

func BenchmarkPutWithWatchers(b *testing.B) {
	for _, n := range []int{0, 10, 1000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			m := newStateMachine(engine.KindMap, new(instance))
			for i := range n {
				(&keyWatcher{filter: replica.KeyFilter{Key: fmt.Sprintf("%06d/", i)}}).subscribe(b.Context(), m)
			}
			for b.Loop() {
				applyPut(m, "another/key", 64)
			}
		})
	}
}
