package versionstest

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
)

// tagged is a generic type with binary methods.
type tagged[T any] int

func (n tagged[T]) MarshalBinary() ([]byte, error)  { return []byte(strconv.Itoa(int(n))), nil }
func (n *tagged[T]) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, (*int)(n)) }

// A type argument of the keys, the priorities or the values can be renamed. The collection keeps the names that it has.
func TestRenamedTypeArgument(t *testing.T) {
	type (
		cents  int64
		amount int64 // the new name of cents
		before struct{ Price tagged[cents] }
		after  struct{ Price tagged[amount] }
		later  struct{ Price, Tax tagged[amount] }
	)
	simulate(t, "map", func(t *testing.T, l *lab) {
		old := must(collections.NewMap[tagged[cents], before](l.Node(0), "m"))
		must(old.Put(l.ctx, 1, before{5}))
		types := old.Status().Values

		client := must(collections.NewMapClient[tagged[amount], after](l.Node(1), "m"))
		if got, _, err := client.Get(l.ctx, 1); got.Price != 5 || err != nil {
			t.Errorf("a client reads %v, %v", got, err)
		}
		must(client.Put(l.ctx, 2, after{6}))
		replica := must(collections.NewMap[tagged[amount], after](l.Node(2), "m"))
		must(replica.Put(l.ctx, 3, after{7})) // before the handle knows the schema
		check(old.Strong(l.ctx))
		if got := jsonOf(slices.Collect(old.Values())); got != `[{"Price":5},{"Price":6},{"Price":7}]` {
			t.Errorf("the earlier program reads %s", got)
		}
		if now := old.Status().Values; jsonOf(now) != jsonOf(types) {
			t.Errorf("the collection has the types %v, want %v", now, types)
		}

		extended := must(collections.NewMapClient[tagged[amount], later](l.Node(0), "m"))
		must(extended.Put(l.ctx, 1, later{8, 1}))
		must(old.Put(l.ctx, 1, before{9}))
		if got, _, err := extended.Get(l.ctx, 1); got != (later{9, 1}) || err != nil {
			t.Errorf("a program with a further field reads %v, %v", got, err)
		}

		var export bytes.Buffer
		check(old.Export(l.ctx, &export))
		copied := must(collections.NewMap[tagged[amount], later](l.Node(1), "copy"))
		must(copied.Import(l.ctx, &export))
		if got, _ := copied.Get(1); got != (later{9, 1}) {
			t.Errorf("the copy has %v", got)
		}
	})
	simulate(t, "priorities", func(t *testing.T, l *lab) {
		must(must(collections.NewPriorityQueue[tagged[cents], string, string](l.Node(0), "q")).Push(l.ctx, 1, "a", ""))
		q := must(collections.NewPriorityQueue[tagged[amount], string, string](l.Node(1), "q"))
		must(q.Push(l.ctx, 2, "b", ""))
		if q.Len() != 2 {
			t.Errorf("the queue has %d entries, want 2", q.Len())
		}
	})
}
