package web

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// A subscriber resumes on a server that lacks the last write that the subscriber has seen. Once that server has caught
// up, it sends the write again if the subscriber has received only a part of it, and omits the write otherwise.
func TestResumeWithinWriteOnStaleServer(t *testing.T) {
	t.Parallel()
	for name, query := range map[string]string{"map": "of=maps/m", "prefix": "of=maps/m/prefix/a"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				nodes := testnet.Simulated(t, 3)
				nodes.DiscoverAll(t.Context())
				var m *collections.Map[string, int]
				for i := 2; i >= 0; i-- {
					m = must[*collections.Map[string, int]](t)(collections.NewMap[string, int](nodes.Node(i), "m", collections.ExpectMembers(3)))
				}
				check := mustSucceed[collections.Outcome[int]](t)
				check(m.Put(t.Context(), "a0", 1))
				current, stale := quietHandler(nodes.Node(0)), quietHandler(nodes.Node(2))
				first := subscribe(t, stale, query, "")
				initial := first.readUntil(`"ready"`)
				first.stop()

				nodes.Isolate(2)
				time.Sleep(20 * time.Second)
				if _, err := m.PutAll(t.Context(), maps.All(map[string]int{"a1": 2, "a2": 2, "a3": 2})); err != nil {
					t.Fatal(err)
				}
				second := subscribe(t, current, query, first.id)
				for range 3 {
					initial = append(initial, second.readUntil(`"put"`)...)
				}
				second.stop()
				partial := initial[:len(initial)-2]
				within, after := subscribe(t, stale, query, partial[len(partial)-1].id), subscribe(t, stale, query, second.id)
				within.readUntil(`"offline"`)
				after.readUntil(`"offline"`)

				nodes.Heal()
				check(m.Put(t.Context(), "a4", 3))
				rest := within.readUntil(`"a4"`)
				want := maps.Collect(m.All())
				if got, _ := copyOf(append(partial, rest...)); !maps.Equal(got, want) {
					t.Errorf("resumed within the write: got %v, want %v", got, want)
				}
				if got, _ := copyOf(after.readUntil(`"a4"`)); len(got) != 1 {
					t.Errorf("resumed after the write: got changes %v, want only a4", got)
				}
			})
		})
	}
}
