package list

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func collect(l *List[int]) []int {
	out := []int{}
	for i, v := range l.All() {
		if i != len(out) || l.Get(i) != v {
			panic("positions are wrong")
		}
		out = append(out, v)
	}
	return out
}

// check verifies the invariants of the subtree.
func (n *node[T]) check(t interface{ Fatalf(string, ...any) }, root bool) (size, depth int) {
	if n.children == nil {
		if len(n.elems) != n.size || n.size == 0 || n.size > maxLeafSize {
			t.Fatalf("a leaf has %d elements, but size %d", len(n.elems), n.size)
		}
		return n.size, 1
	}
	if len(n.children) > maxChildren || len(n.elems) > 0 || root && len(n.children) < 2 {
		t.Fatalf("an inner node has %d children and %d elements", len(n.children), len(n.elems))
	}
	for i, k := range n.children {
		s, d := k.check(t, false)
		size += s
		if i > 0 && d != depth {
			t.Fatalf("leaves are at depths %d and %d", d, depth)
		}
		depth = d
	}
	if size != n.size {
		t.Fatalf("a node has size %d, but %d elements", n.size, size)
	}
	return size, depth + 1
}

// A list behaves like a slice, and its snapshots do not change.
func TestListMatchesSlice(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var l List[int]
		want := []int{}
		type past struct {
			l    *List[int]
			want []int
		}
		var kept []past
		for range rapid.IntRange(1, 40).Draw(t, "steps") {
			count := rapid.SampledFrom([]int{1, 1, 10, 300}).Draw(t, "count")
			at := rapid.IntRange(0, len(want)).Draw(t, "at")
			switch act := rapid.IntRange(0, 7).Draw(t, "act"); act {
			case 0, 1, 2, 3:
				for i := range count {
					switch act {
					case 1:
						at = len(want)
					case 2:
						at = 0
					}
					l.Insert(at, i)
					want = slices.Insert(want, at, i)
				}
			case 4, 5:
				for range min(count, len(want)) {
					at = min(at, len(want)-1)
					if act == 5 {
						at = (at*31 + 7) % len(want)
					}
					if got := l.Remove(at); got != want[at] {
						t.Fatalf("removed %d at %d, want %d", got, at, want[at])
					}
					want = slices.Delete(want, at, at+1)
				}
			case 6:
				l.Truncate(at)
				want = want[:at]
			case 7:
				if at < len(want) {
					if got := l.Set(at, -1); got != want[at] {
						t.Fatalf("replaced %d, want %d", got, want[at])
					}
					want[at] = -1
				}
			}
			if l.Len() != len(want) || !slices.Equal(collect(&l), want) {
				t.Fatalf("%d elements, want %d", l.Len(), len(want))
			}
			if l.root != nil {
				l.root.check(t, true)
			}
			if rapid.Bool().Draw(t, "keep") {
				kept = append(kept, past{l.Snapshot(), slices.Clone(want)})
			}
		}
		for _, p := range kept {
			if !slices.Equal(collect(p.l), p.want) {
				t.Fatal("a snapshot has changed")
			}
		}
	})
}

// Snapshots can be read while the list changes. The test relies on the race detector.
func TestSnapshotsAreIndependent(t *testing.T) {
	t.Parallel()
	var l List[int]
	done := make(chan bool)
	for i := range 20 {
		for range 100 {
			l.Insert(l.Len()/2, 1)
		}
		s := l.Snapshot()
		go func() {
			sum := 0
			for _, v := range s.All() {
				sum += v
			}
			done <- sum == 100*(i+1)
		}()
		l.Set(0, 1)
		l.Remove(l.Len() - 1)
		l.Insert(0, 1)
	}
	for range 20 {
		if !<-done {
			t.Error("a snapshot has changed")
		}
	}
}

func BenchmarkList(b *testing.B) {
	const n = 1_000_000
	var l List[int]
	for i := range n {
		l.Insert(i, i)
	}
	b.Run("get", func(b *testing.B) {
		i := 0
		for b.Loop() {
			i = (i + 7919) % n
			l.Get(i)
		}
	})
	b.Run("push", func(b *testing.B) {
		var l List[int]
		for b.Loop() {
			l.Insert(l.Len(), 1)
		}
	})
	b.Run("insert and remove", func(b *testing.B) {
		i := 0
		for b.Loop() {
			i = (i + 7919) % n
			l.Insert(i, i)
			l.Remove(i)
		}
	})
	b.Run("snapshot and set", func(b *testing.B) {
		i := 0
		for b.Loop() {
			i = (i + 7919) % n
			l.Snapshot()
			l.Set(i, i)
		}
	})
}
