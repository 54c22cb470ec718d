package versionstest

import (
	"bytes"
	"testing"
	"time"
	"uuid"

	"github.com/mosaik-go/mosaik/collections"
	google "github.com/mosaik-go/mosaik/internal/testutil/uuid"
)

// Programs with google/uuid and with Go's uuid share a collection, and an export of the first suits a new collection of the second.
func TestMoveToStandardUUID(t *testing.T) {
	type (
		before struct {
			Name  string
			Owner google.UUID
		}
		after struct {
			Name  string
			Owner uuid.UUID
		}
	)
	simulate(t, "map", func(t *testing.T, l *lab) {
		old := must(collections.NewMap[google.UUID, before](l.Node(0), "m"))
		must(old.Put(l.ctx, google.UUID{1}, before{"stored", google.UUID{2}}))
		time.Sleep(5 * time.Second)
		client := must(collections.NewMapClient[uuid.UUID, after](l.Node(2), "m"))
		if got, _, err := client.Get(l.ctx, uuid.UUID{1}); err != nil || got != (after{"stored", uuid.UUID{2}}) {
			t.Errorf("the client reads %v and %v", got, err)
		}
		replica := must(collections.NewMap[uuid.UUID, after](l.Node(1), "m"))
		must(replica.Put(l.ctx, uuid.UUID{3}, after{"replica", uuid.UUID{4}}))
		must(client.Put(l.ctx, uuid.UUID{5}, after{"client", uuid.UUID{6}}))

		var export bytes.Buffer
		check(old.Strong(l.ctx))
		check(old.Export(l.ctx, &export))
		imported := must(collections.NewMap[uuid.UUID, after](l.Node(1), "copy"))
		must(imported.Import(l.ctx, &export))
		check(replica.Strong(l.ctx))
		for i, name := range []string{"stored", "replica", "client"} {
			key, want := uuid.UUID{byte(2*i + 1)}, after{name, uuid.UUID{byte(2*i + 2)}}
			a, b, c := first(old.Get(google.UUID(key))), first(replica.Get(key)), first(imported.Get(key))
			if a != (before{name, google.UUID(want.Owner)}) || b != want || c != want {
				t.Errorf("got %v, %v and %v, want %v", a, b, c, want)
			}
		}
	})

	simulate(t, "queue", func(t *testing.T, l *lab) {
		old := must(collections.NewPriorityQueue[int, google.UUID, google.UUID](l.Node(0), "q"))
		must(old.Push(l.ctx, 1, google.UUID{1}, google.UUID{2}))
		worker := must(collections.NewPriorityQueueClient[int, uuid.UUID, uuid.UUID](l.Node(1), "q"))
		job := must(worker.Take(l.ctx, time.Minute))
		if e := job.Entry(); e.Key != (uuid.UUID{1}) || e.Value != (uuid.UUID{2}) {
			t.Errorf("got %+v", e)
		}
		check(job.Done(l.ctx))
	})
}
