package collections_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// checkNotApplied checks that err wraps ErrNotApplied.
func checkNotApplied(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, collections.ErrNotApplied) {
		t.Errorf("%s: got %v, want ErrNotApplied", what, err)
	}
}

// A write with an invalid key or an oversized value fails and writes nothing, even if it is part of a batch. Positions
// out of range are not errors; TestVecScripts covers them.
func TestInvalidWritesAreRejected(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx, nan := t.Context(), math.NaN()
		m := mustOpen[*collections.Map[float64, string]](t)(collections.NewMap[float64, string](net.Node(0), "m"))
		s := mustOpen[*collections.Set[float64]](t)(collections.NewSet[float64](net.Node(0), "s"))
		v := mustOpen[*collections.Vec[string]](t)(collections.NewVec[string](net.Node(0), "v"))
		q := mustOpen[*collections.PriorityQueue[float64, string, string]](t)(collections.NewPriorityQueue[float64, string, string](net.Node(0), "q"))
		c := mustOpen[*collections.Cell[string]](t)(collections.NewCell[string](net.Node(0), "c"))
		huge := strings.Repeat("x", 4<<20)
		const many = 200_000 // enough for several batches

		_, err := m.Put(ctx, nan, "")
		checkNotApplied(t, "a NaN key", err)
		_, err = m.Put(ctx, 1, huge)
		checkNotApplied(t, "a large value", err)
		_, err = m.PutAll(ctx, func(yield func(float64, string) bool) {
			for k := range many {
				if !yield(float64(k), "") {
					return
				}
			}
			yield(nan, "")
		})
		checkNotApplied(t, "a NaN key after valid entries", err)
		_, err = m.PutAll(ctx, func(yield func(float64, string) bool) {
			for k := range 10 {
				if !yield(float64(k), huge[:1<<19]) {
					return
				}
			}
			yield(10, huge)
		})
		checkNotApplied(t, "a large value after valid entries", err)
		_, err = m.DeleteMany(ctx, 1, nan)
		checkNotApplied(t, "deleting NaN", err)
		_, err = m.CompareAndSwap(ctx, nan, "", "")
		checkNotApplied(t, "swapping NaN", err)
		_, err = m.Tx(ctx, func(tx *collections.Tx[float64, string]) error {
			tx.Put(1, "")
			tx.Put(nan, "")
			return nil
		})
		checkNotApplied(t, "a NaN key in a transaction", err)
		_, err = m.Tx(ctx, func(tx *collections.Tx[float64, string]) error {
			tx.Put(1, huge[:len(huge)/2])
			tx.Put(2, huge[:len(huge)/2])
			return nil
		})
		checkNotApplied(t, "a large transaction", err)
		_, err = m.Update(ctx, 1, func(string, bool) (string, bool) { return huge, true })
		checkNotApplied(t, "an update to a large value", err)
		_, err = s.AddAll(ctx, 1, nan)
		checkNotApplied(t, "a NaN element", err)
		_, err = v.Extend(ctx, "", huge)
		checkNotApplied(t, "a large element", err)
		_, err = v.PushBack(ctx, huge)
		checkNotApplied(t, "a large element", err)
		_, err = q.Push(ctx, nan, "k", "")
		checkNotApplied(t, "a NaN priority", err)
		_, err = q.PushAll(ctx, collections.Entry[float64, string, string]{Priority: 1}, collections.Entry[float64, string, string]{Priority: nan})
		checkNotApplied(t, "a NaN priority", err)
		_, err = q.RemoveRange(ctx, nan, nan)
		checkNotApplied(t, "a range of NaN", err)
		_, err = c.Store(ctx, huge)
		checkNotApplied(t, "a large value", err)

		if m.Len()+s.Len()+v.Len()+q.Len()+c.Len() != 0 {
			t.Errorf("rejected writes left elements: %d %d %d %d %d", m.Len(), s.Len(), v.Len(), q.Len(), c.Len())
		}
		if _, ok := m.Get(nan); ok || m.Has(nan) || s.Has(nan) {
			t.Error("a lookup of NaN succeeded")
		}
		for k := range m.Range(nan, 1) {
			t.Errorf("a range from NaN has %v", k)
		}
		for _, size := range []int{0, 1, 1<<20 - 100} { // these fit
			mustWrite[string](t)(m.Put(ctx, 1, huge[:size]))
			mustWrite[int](t)(v.Extend(ctx, huge[:size]))
		}
		mustWrite[string](t)(m.Put(ctx, math.Inf(-1), "")) // these are valid keys
		mustWrite[string](t)(m.Put(ctx, math.Copysign(0, -1), ""))
		if !m.Has(0) || m.Len() != 3 {
			t.Error("-0 and 0 are different keys")
		}
	})
}

// Opening a collection fails for types that cannot be encoded and for invalid options.
func TestInvalidTypesAndOptionsAreRejected(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		n := net.Node(0)
		for what, open := range map[string]func() (any, error){
			"a channel":      func() (any, error) { return collections.NewSlimMap[int, chan int](n, "m") },
			"a function":     func() (any, error) { return collections.NewCell[func()](n, "m") },
			"pointer keys":   func() (any, error) { return collections.NewSet[*int](n, "m") },
			"interface keys": func() (any, error) { return collections.NewSlimMap[any, int](n, "m") },
			"no name":        func() (any, error) { return collections.NewVec[int](n, "") },
			"no secret":      func() (any, error) { return collections.NewVec[int](n, "m", collections.WithSecret("")) },
			"zero capacity": func() (any, error) {
				return collections.NewPriorityQueue[int, int, int](n, "m", collections.Bounded(0))
			},
			"a short lease":          func() (any, error) { return collections.NewLock(n, "m", collections.LeaseTime(time.Millisecond)) },
			"no store":               func() (any, error) { return collections.NewVec[int](n, "m", collections.WithStorage(nil)) },
			"negative ExpectMembers": func() (any, error) { return collections.NewVec[int](n, "m", collections.ExpectMembers(-1)) },
			"no network":             func() (any, error) { return collections.NewVec[int](nil, "m") },
			"no network for a lock":  func() (any, error) { return collections.NewLock(nil, "m") },
			"no validator":           func() (any, error) { return collections.NewVec[int](n, "m", collections.RequireTicket(nil)) },
			"a nil option": func() (any, error) {
				return collections.NewVec[int](n, "m", nil)
			},
		} {
			if _, err := open(); err == nil {
				t.Errorf("%s: no error", what)
			} else {
				t.Logf("%s: %v", what, err)
			}
		}
	})
}

// Import rejects a truncated or invalid file as a whole.
func TestInvalidImportIsRejected(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		m := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "m"))
		for i := range 20 {
			mustWrite[int](t)(m.Put(ctx, fmt.Sprint("key ", i), i))
		}
		var file bytes.Buffer
		if err := m.Export(ctx, &file); err != nil {
			t.Fatal(err)
		}
		whole := file.String()
		mustWrite[int](t)(m.Clear(ctx))
		for cut := 1; cut < len(whole); cut++ { // only the final newline is optional
			o, err := m.Import(ctx, strings.NewReader(whole[:len(whole)-cut]))
			if first := strings.Index(whole, "\n") + 1; cut == 1 {
				if err != nil || o.Value != 20 {
					t.Errorf("without the final newline: %+v, %v", o, err)
				}
				mustWrite[int](t)(m.Clear(ctx))
			} else if len(whole)-cut > first || err != nil {
				checkNotApplied(t, fmt.Sprintf("truncated by %d bytes", cut), err)
			}
		}
		for what, text := range map[string]string{
			"another kind":             strings.Replace(whole, `"map"`, `"set"`, 1),
			"another type":             strings.Replace(whole, `"value":7`, `"value":"7"`, 1),
			"a number out of range":    strings.Replace(whole, `"value":7`, `"value":99999999999999999999`, 1),
			"no value":                 strings.Replace(whole, `,"value":7`, ``, 1),
			"no key":                   strings.Replace(whole, `"key":"key 7",`, ``, 1),
			"an unknown field":         strings.Replace(whole, `"value":7`, `"value":7,"x":1`, 1),
			"a priority":               strings.Replace(whole, `"value":7`, `"value":7,"priority":1`, 1),
			"a missing line":           strings.Replace(whole, "{\"key\":\"key 7\",\"value\":7}\n", "", 1),
			"two elements on one line": strings.Replace(whole, "{\"key\":\"key 7\"", "{\"key\":\"key 6\",\"value\":6}{\"key\":\"key 7\"", 1),
			"data after an element":    strings.Replace(whole, `"value":7}`, `"value":7} and`, 1),
			"data after the trailer":   whole + `{"key":"x","value":1}`,
			"two files":                whole + whole,
			"not JSON":                 "key 7\n",
			"a list":                   "[1]\n",
			"an array of elements":     `[{"key":"x","value":1}]`,
			"binary":                   "\x00\xff\x01",
			"a long line":              `{"key":"` + strings.Repeat("x", 9<<20) + `","value":1}`,
			"a large element":          `{"key":"` + strings.Repeat("x", 4<<20) + `","value":1}`,
		} {
			_, err := m.Import(ctx, strings.NewReader(text))
			checkNotApplied(t, what, err)
		}
		for text, want := range map[string]string{
			"{\"key\":\"a\",\"value\":1}\n{\"key\":\"M\xfcller\",\"value\":1}": "line 2: the text is not UTF-8; save it as UTF-8, or convert it with iconv",
			"[\n  {\n":            "line 1: expected one element per line",
			"{\n  \"key\": \"a\"": "line 1: expected one element per line",
		} {
			if _, err := m.Import(ctx, strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v, want %q", text, err, want)
			}
		}
		_, err := m.Import(ctx, failingReader{})
		checkNotApplied(t, "a reader that fails", err)
		if m.Len() != 0 {
			t.Errorf("rejected imports left %d elements", m.Len())
		}
		o := mustWrite[int](t)(m.Import(ctx, strings.NewReader("\n{\"key\":\"x\",\"value\":1}\n\n{\"key\":\"y\",\"value\":2}")))
		if o.Value != 2 || m.Len() != 2 {
			t.Errorf("without header and trailer: %+v", o)
		}
		o = mustWrite[int](t)(m.Import(ctx, strings.NewReader("\n"+strings.ReplaceAll(whole, "\n", "\r\n\r\n"))))
		if o.Value != 20 || m.Len() != 22 {
			t.Errorf("with blank lines: %+v", o)
		}
		mustWrite[int](t)(m.Clear(ctx))
		o = mustWrite[int](t)(m.Import(ctx, strings.NewReader("\ufeff"+whole)))
		if o.Value != 20 {
			t.Errorf("with a byte-order mark: %+v", o)
		}
		o = mustWrite[int](t)(m.Import(ctx, strings.NewReader(`{"key":"late","value":1,"expires":"9000-01-01T00:00:00Z"}`)))
		if o.Value != 1 || !m.Has("late") {
			t.Errorf("with an expiry beyond the range of the group's clock: %+v", o)
		}
	})
}

type failingReader struct{}

func (failingReader) Read([]byte) (int, error) { return 0, errors.New("read failed") }
