package calls

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Random entries survive a round trip, and a truncated entry never yields more items than it has bytes.
func TestEntryEncoding(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		var runs []Run
		var data []byte
		for range rapid.IntRange(0, 4).Draw(t, "runs") {
			x := Run{Session: rapid.Uint64Range(1, 1<<62).Draw(t, "session"), First: rapid.Uint64Range(0, 1<<62).Draw(t, "first")}
			for range rapid.IntRange(1, 4).Draw(t, "items") {
				x.Items = append(x.Items, wire.Item{Count: rapid.Uint32Range(1, 9).Draw(t, "count"), Payload: rapid.SliceOfN(rapid.Byte(), 0, 9).Draw(t, "payload")})
			}
			runs = append(runs, x)
			data = AppendRun(data, &x)
		}
		var got []Run
		err := EachItem(data, func(session uint64, calls int) {
			got = append(got, Run{Session: session})
		}, func(number uint64, count int, payload []byte) {
			x := &got[len(got)-1]
			if len(x.Items) == 0 {
				x.First = number
			}
			x.Items = append(x.Items, wire.Item{Count: uint32(count), Payload: slices.Clone(payload)})
		})
		if err != nil || fmt.Sprint(got) != fmt.Sprint(runs) {
			t.Fatalf("%v, %v: wrote %v", got, err, runs)
		}
		if len(data) > 0 {
			cut := data[:rapid.IntRange(0, len(data)-1).Draw(t, "cut")]
			items := 0
			err := EachItem(cut, func(uint64, int) {}, func(uint64, int, []byte) { items++ })
			if err == nil && items > len(cut) {
				t.Fatal("more items than bytes")
			}
		}
	})
}

func FuzzEntry(f *testing.F) {
	f.Add(AppendRun(nil, &Run{Session: 7, First: 1, Items: []wire.Item{{Count: 2, Payload: []byte("ab")}, {Count: 1}}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		bytes, calls := 0, 0
		if EachItem(b, func(_ uint64, n int) { calls += n }, func(_ uint64, _ int, p []byte) { bytes += len(p) }) == nil &&
			(bytes > len(b) || calls > len(b)) {
			t.Fatalf("%d bytes became %d calls with %d bytes", len(b), calls, bytes)
		}
	})
}

// An entry has a timestamp if it is at least a millisecond later than the previous entry. The timestamp does not affect
// the decoding of its calls.
func TestStamps(t *testing.T) {
	t.Parallel()
	q, _ := newQueue()
	at := 20000 * clock.Time(24*time.Hour)
	for i, c := range []struct{ at, want clock.Time }{
		{0, 0}, {at + 5, at}, {at + 999_999, 0}, {at + clock.Resolution, at + clock.Resolution}, {at, 0}, {at + 2*clock.Resolution - 1, 0},
	} {
		q.Add(QueuedRun{Session: 7, First: uint64(i + 1), Items: []wire.Item{{Count: 1, Payload: []byte("x")}}})
		data, runs, part := q.NextEntry(c.at)
		q.Appended(c.at, runs, part, func(*QueuedRun, Index) {})
		got, rest := SplitStamp(data)
		if got != c.want || !bytes.HasSuffix(data, rest) || rest[0] != 7 {
			t.Errorf("entry %d: stamp %v, %x; want %v", i, got.UTC(), data, c.want.UTC())
		}
		calls := 0
		if err := EachItem(data, func(uint64, int) {}, func(uint64, int, []byte) { calls++ }); err != nil || calls != 1 {
			t.Errorf("entry %d: %d calls, %v", i, calls, err)
		}
	}
	for _, odd := range [][]byte{{0, stampKind}, {0, stampKind, 0}, {0, stampKind, 0x80}, AppendStamp(nil, math.MaxInt64)} {
		if EachItem(odd, func(uint64, int) {}, func(uint64, int, []byte) {}) == nil {
			t.Errorf("%x was accepted as an entry", odd)
		}
	}
}
