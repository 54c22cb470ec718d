package replica

import (
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"testing"
)

// BenchmarkTable overwrites random rows of a table that resembles a map from uint64 to uint64. It also reports the
// memory per row.
func BenchmarkTable(b *testing.B) {
	heap := func() uint64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	const n = 300_000
	before := heap()
	r, at := New(KindTable), LogPosition{Time: 1}
	key := func(i int) Text { // as codec.Ordering encodes a number
		k := binary.BigEndian.AppendUint32(nil, uint32(i))
		for k[0] == 0 && len(k) > 1 {
			k = k[1:]
		}
		return Text(append([]byte{byte(len(k))}, k...))
	}
	value := Text(binary.AppendUvarint(nil, n))
	declare := Command{Do: []Op{{Act: Declare, Key: "k", Value: "v"}}}
	r.Apply(at, &declare)
	typ := RowType{Key: "k", Value: "v"}.Digest()
	put := func(i int) {
		at.Version++
		c := NewCommand(typ, Op{Act: Put, Key: key(i), Value: value})
		r.Apply(at, &c)
	}
	for i := range n {
		put(i)
	}
	perRow := float64(heap()-before-maxChangeBytes) / n
	b.ReportAllocs()
	for b.Loop() {
		put(rand.IntN(n))
	}
	b.ReportMetric(perRow, "B/row")
}
