package versionstest

import (
	"bytes"
	"cmp"
	"fmt"
	"math/big"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// limbs is like uint256.Int: its lowest limb comes first.
type limbs [4]uint64

func (w *limbs) Cmp(other *limbs) int {
	return cmp.Or(cmp.Compare(w[3], other[3]), cmp.Compare(w[2], other[2]), cmp.Compare(w[1], other[1]), cmp.Compare(w[0], other[0]))
}

// decimal is like decimal.Decimal: it contains a pointer, and one number has several encodings.
type decimal struct{ text *string }

func (d decimal) MarshalBinary() ([]byte, error)  { return []byte(*d.text), nil }
func (d *decimal) UnmarshalBinary(b []byte) error { d.text = new(string(b)); return nil }
func (d decimal) Cmp(other decimal) int           { return d.rat().Cmp(other.rat()) }

func (d decimal) rat() *big.Rat {
	r, _ := new(big.Rat).SetString(*d.text)
	return r
}

// address has a method that agrees with the stored order.
type address [20]byte

var addressComparisons atomic.Int64

func (a address) Cmp(other address) int {
	addressComparisons.Add(1)
	return bytes.Compare(a[:], other[:])
}

// checkOrder checks the reads of a map with five ascending keys.
func checkOrder[K comparable](t *testing.T, keys ...K) {
	simulate(t, fmt.Sprintf("%T", keys[0]), func(t *testing.T, l *lab) {
		m, client := must(collections.NewMap[K, int](l.Node(0), "m")), must(collections.NewMapClient[K, int](l.Node(1), "m"))
		for i, key := range keys {
			must(m.Put(l.ctx, key, i))
		}
		got := map[string][]int{"All": slices.Collect(m.Values())}
		for _, i := range m.Range(keys[1], keys[4]) {
			got["Range"] = append(got["Range"], i)
		}
		for e, err := range client.Range(l.ctx, keys[1], keys[4]) {
			got["client"] = append(got["client"], must(e.Value, err))
		}
		for q, more := (collections.PageQuery[K]{Limit: 2}), true; more; {
			page := must(client.Page(l.ctx, q))
			for _, e := range page.Items {
				got["Page"], q.After = append(got["Page"], e.Value), &e.Key
			}
			got["sizes"], more = append(got["sizes"], len(page.Items)), page.More
		}
		if want := "map[All:[0 1 2 3 4] Page:[0 1 2 3 4] Range:[1 2 3] client:[1 2 3] sizes:[2 2 1]]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
		for range 3 { // repeated reads build an index
			for i, key := range keys {
				if v, ok := m.Get(key); !ok || v != i {
					t.Fatalf("Get of key %d returns %d and %v", i, v, ok)
				}
			}
			time.Sleep(time.Second)
		}
	})
}

func TestOrderOfKeys(t *testing.T) {
	d := func(text string) decimal { return decimal{&text} }
	checkOrder(t, limbs{5}, limbs{9}, limbs{1, 1}, limbs{7, 1}, limbs{0, 0, 1})
	checkOrder(t, d("-1"), d("1.5"), d("1.50"), d("2"), d("10"))
	type level struct {
		Market string
		Price  decimal
		Owner  uid
	}
	checkOrder(t, level{"a", d("9"), uid{3}}, level{"a", d("10.0"), uid{1}}, level{"a", d("10"), uid{2}}, level{"b", d("2"), uid{}}, level{"b", d("11"), uid{}})
	ip := netip.MustParseAddr
	checkOrder(t, ip("9.0.0.1"), ip("10.0.0.1"), ip("10.0.0.2"), ip("10.1.0.0"), ip("192.0.2.1"))
}

func TestRightOrderNeedsNoSorting(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		s := must(collections.NewSet[address](l.Node(0), "s"))
		must(s.AddAll(l.ctx, address{2}, address{1, 9}, address{1}))
		first := slices.Collect(s.All()) // compares samples
		addressComparisons.Store(0)
		got := slices.Collect(s.Range(address{1, 1}, address{3}))
		if n := addressComparisons.Load(); n != 0 || !slices.Equal(got, first[1:]) || got[0] != (address{1, 9}) {
			t.Errorf("Range yields %v after %d comparisons", got, n)
		}
	})
}
