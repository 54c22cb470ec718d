package versionstest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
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

// int128 is in two's complement.
type int128 struct{ Hi, Lo uint64 }

func (a int128) Cmp(b int128) int {
	return cmp.Or(cmp.Compare(int64(a.Hi), int64(b.Hi)), cmp.Compare(a.Lo, b.Lo))
}

// serial is like int128, but narrow.
type serial uint16

func (a serial) Cmp(b serial) int { return cmp.Compare(int16(a), int16(b)) }

// rating sorts its lowest value, which stands for none, last.
type rating int64

func (a rating) Cmp(b rating) int { return cmp.Compare(a-1, b-1) }

// moment has a method that ignores a field.
type moment struct {
	At int64
	ID string
}

func (a moment) Compare(b moment) int { return cmp.Compare(a.At, b.At) }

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
	checkOrder(t, int128{1 << 63, 0}, int128{math.MaxUint64, math.MaxUint64}, int128{}, int128{0, 1}, int128{1, 0})
	checkOrder[serial](t, 1<<15, math.MaxUint16, 0, 1, 2)
	checkOrder[rating](t, -1, 0, 1, math.MaxInt64, math.MinInt64)
	checkOrder(t, moment{0, "z"}, moment{1, "a"}, moment{1, "b"}, moment{1, "c"}, moment{1, "d"})
	// These types keep the stored order, in which the families interleave.
	port, prefix := netip.MustParseAddrPort, netip.MustParsePrefix
	checkOrder(t, port("[::1]:1"), port("9.0.0.1:1"), port("9.0.0.1:2"), port("10.0.0.1:1"), port("[fe80::1]:1"))
	checkOrder(t, prefix("::/0"), prefix("9.0.0.0/8"), prefix("9.0.0.0/16"), prefix("10.0.0.0/8"), prefix("fe80::/10"))
	ip := netip.MustParseAddr
	checkOrder(t, ip("9.0.0.1"), ip("10.0.0.1"), ip("10.0.0.2"), ip("10.1.0.0"), ip("192.0.2.1"))
}

func TestPartialBounds(t *testing.T) {
	type level struct {
		Market string
		Price  decimal
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		m, client := must(collections.NewMap[level, int](l.Node(0), "m")), must(collections.NewMapClient[level, int](l.Node(1), "m"))
		for i, market := range []string{"a", "b", "c"} {
			must(m.Put(l.ctx, level{market, decimal{new("-1")}}, i))
		}
		from, to := level{Market: "b"}, level{Market: "c"}
		var got []int
		for _, i := range m.Range(from, to) {
			got = append(got, i)
		}
		for _, e := range must(client.Page(l.ctx, collections.PageQuery[level]{After: &from, To: &to})).Items {
			got = append(got, e.Value)
		}
		if !slices.Equal(got, []int{1, 1}) {
			t.Errorf("Range and Page yield %v", got)
		}
	})
}

func TestSorterKeepsOnlyItsLimit(t *testing.T) {
	types := must(coding.TypesOf(coding.PairOf[limbs, int, collections.JSON]{}, nil))
	sorter := types.NewSorter(coding.Selection{Limit: 3})
	for i := 100; i > 0; i-- {
		sorter.Add(must(types.EncodeKey(&limbs{uint64(i)})), i)
	}
	if got := slices.Collect(sorter.Rows()); !slices.Equal(got, []any{1, 2, 3}) {
		t.Errorf("the rows are %v", got)
	}
}

func TestSortedPageSkipsUndecodableValues(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		must(must(collections.NewMap[limbs, *envelope](l.Node(0), "m")).PutAll(l.ctx, maps.All(map[limbs]*envelope{{8}: {"old"}, {0, 1}: {"old"}})))
		later := must(collections.NewMap[collections.JSON, collections.JSON](l.Node(0), "m"))
		for i := range 8 {
			must(later.Put(l.ctx, collections.JSON(jsonOf(limbs{uint64(i)})), envelopeJSON("new")))
		}
		page, err := must(collections.NewMapClient[limbs, *envelope](l.Node(1), "m")).Page(l.ctx, collections.PageQuery[limbs]{Limit: 2})
		if !errors.Is(err, collections.ErrTypeMismatch) || len(page.Items) != 1 || page.Items[0].Key != (limbs{8}) || !page.More {
			t.Errorf("Page returns %v and %v", page, err)
		}
	})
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
