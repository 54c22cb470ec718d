package replica

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A tree behaves like a sorted map, and its copies do not change.
func TestTree(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 1))
		var tr tree
		want := make(map[string]cell)
		type saved struct {
			tree
			want map[string]cell
		}
		var copies []saved
		keys := 1 + r.IntN(3000)
		key := func() string {
			k := fmt.Sprint(r.IntN(keys))
			if len(k) == 3 {
				k = strings.Repeat(k, 60) // the length needs a two-byte uvarint
			}
			return k[:len(k)-len(k)%2] // includes the empty key
		}
		for step := range 6000 {
			k := key()
			if grows := step/1500%2 == 0; r.IntN(10) < 8 == grows {
				c := cell{Value{fmt.Sprint(step), uint16(r.IntN(300))}, r.Int64N(2) * r.Int64()}
				if r.IntN(20) == 0 {
					c.Data = ""
				}
				was, had := want[k]
				old := tr.set(k, pack(k, c))
				if _, got := partsOf(old); had != (old != "") || got != was {
					t.Fatalf("seed %d: set %q returned %+v, want %+v", seed, k, got, was)
				}
				want[k] = c
			} else {
				was, had := want[k]
				old := tr.remove(k)
				if _, got := partsOf(old); had != (old != "") || got != was {
					t.Fatalf("seed %d: remove %q returned %+v, want %+v", seed, k, got, was)
				}
				delete(want, k)
			}
			if r.IntN(500) == 0 {
				copies = append(copies, saved{tr.copy(), maps.Clone(want)})
			}
			if got := tr.get(key()); got == "" && len(want) > 0 && tr.len == 0 {
				t.Fatalf("seed %d: the tree is empty", seed)
			}
		}
		for i, c := range append(copies, saved{tr, want}) {
			from := key()
			all := slices.Sorted(maps.Keys(c.want))
			at, _ := slices.BinarySearch(all, from)
			var got []string
			c.ascend(from, func(p packed) bool {
				k, x := p.parts()
				got = append(got, k)
				if x != c.want[k] || c.get(k) != p {
					t.Errorf("seed %d, copy %d: %q has %+v, want %+v", seed, i, k, x, c.want[k])
				}
				return true
			})
			if want := len(strings.Join(all, "")); c.keyBytes != int64(want) {
				t.Errorf("seed %d, copy %d: the keys have %d bytes, want %d", seed, i, c.keyBytes, want)
			}
			if !slices.Equal(got, all[at:]) || c.len != len(all) {
				t.Errorf("seed %d, copy %d: %d rows from %q, want %d; %d in all, want %d", seed, i, len(got), from, len(all)-at, c.len, len(all))
			}
		}
	}
}

func partsOf(p packed) (key string, c cell) {
	if p != "" {
		key, c = p.parts()
	}
	return key, c
}

// The search by heads equals a binary search, also for keys that lack the common prefix, end within a head, or contain zeros.
func TestHeads(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 1))
	for range 300 {
		prefix := strings.Repeat("p", r.IntN(2*maxPrefixLen))
		key := func() string {
			k := []byte(prefix)
			if r.IntN(30) == 0 {
				k = k[:r.IntN(len(k)+1)]
			}
			for range r.IntN(7) {
				k = append(k, "\x00p\xff"[r.IntN(3)])
			}
			return string(k)
		}
		var keys []string
		var h heads
		keyAt := func(i int) string { return keys[i] }
		for range 200 {
			k := key()
			want, exists := slices.BinarySearch(keys, k)
			if got, found := h.search(k, keyAt); got != want || found != exists {
				t.Fatalf("search for %q in %q returned %d, %v, want %d, %v", k, keys, got, found, want, exists)
			}
			if exists {
				keys = slices.Delete(keys, want, want+1)
				h.delete(want)
			} else if len(keys) < maxLeafSize {
				keys = slices.Insert(keys, want, k)
				h.insert(want, keyAt)
			}
		}
	}
}

// A tree keeps its rows in order when inner nodes are split and merged.
func TestLargeTree(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	const n = 20_000
	r := rand.New(rand.NewPCG(1, 1))
	var tr tree
	key := func(i int) string { return fmt.Sprintf("%05d", i) }
	for _, i := range r.Perm(n) {
		tr.set(key(i), pack(key(i), cell{}))
	}
	if tr.root.children[0].children == nil {
		t.Fatal("there is only one inner node")
	}
	whole, present := tr.copy(), make([]bool, n)
	check := func(x *tree, has func(int) bool) {
		t.Helper()
		var want, got []string
		for i := range n {
			if has(i) {
				want = append(want, key(i))
			}
		}
		x.ascend("", func(p packed) bool {
			got = append(got, p.key())
			return x.get(p.key()) == p
		})
		if !slices.Equal(got, want) {
			t.Fatalf("the tree has %d rows, want %d, or their order is wrong", len(got), len(want))
		}
	}
	for i := range present {
		present[i] = true
	}
	for step := range 10 * n { // removes most rows and adds some back
		i := r.IntN(n)
		present[i] = !present[i] && r.IntN(20) == 0
		if present[i] {
			tr.set(key(i), pack(key(i), cell{}))
		} else {
			tr.remove(key(i))
		}
		if step%2000 == 0 {
			check(&tr, func(i int) bool { return present[i] })
		}
	}
	check(&whole, func(int) bool { return true })
}
