package replica

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
)

// No command from a member can break a replica: Apply does not panic, later commands still apply, and the resulting
// snapshot can be restored.
//
// defects: 45
func TestHostileCommands(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	one := func(from ...uint64) uint64 { return from[rng.IntN(len(from))] }
	words := []Text{"", "a", "a\x00", "b", "\xff\xff\xff\xff\xff\xff\xff\xff\xff", "postcard/1 i64", "postcard/1 {", " "}
	word := func() Text { return words[rng.IntN(len(words))] }
	for kind := KindTable; kind <= KindKeyedLock; kind++ {
		for range 200 {
			r, typ := newDeclared(kind, one(0, 1, 3, math.MaxUint64))
			for v := uint64(2); v < 60; v++ {
				c := Command{Type: one(0, typ, typ, typ, 99), Since: one(0, 0, 0, v, math.MaxUint64), Turn: one(0, 0, 1, 5000, v<<12, math.MaxUint64), V3: rng.IntN(2) == 0}
				if rng.IntN(4) == 0 {
					value := word()
					c.If = []Check{{Key: word()}, {Key: word(), Value: &value}}
				}
				for range rng.IntN(5) {
					c.Do = append(c.Do, Op{
						Act: Action(rng.IntN(int(Tick) + 3)), Key: word(), To: word(), Value: word(),
						At: one(0, 1, 2, 5, 1<<31, 1<<63, Last-1, Last), With: one(0, 1, 7, 1<<63, Last),
						TTL: int64(one(0, 1, 50, math.MaxInt64-100, math.MaxInt64, 1<<63, math.MaxUint64)),
					})
				}
				c.Managed = v > 40 && rng.IntN(8) == 0
				r.Apply(LogPosition{v, int64(one(0, v, 10*v))}, &c)
			}
			state := snapshotOf(t, r)
			again := New(kind)
			if err := again.Restore(strings.NewReader(state)); err != nil || snapshotOf(t, again) != state {
				t.Fatalf("kind %d: cannot restore the snapshot after hostile commands: %v", kind, err)
			}
		}
	}
}
