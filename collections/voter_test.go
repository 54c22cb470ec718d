package collections_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// A JSON handle with Voter bootstraps a collection, stores the writes of typed programs, and removes expired entries.
func TestVoterWithoutTypes(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		type text = collections.JSON
		keeper := mustOpen[*collections.Map[text, text]](t)(collections.NewMap[text, text](net.Node(0), "m", collections.Voter()))
		if s := keeper.Status(); s.Reason != "" || s.Note != "" || s.Group.Voters != 1 {
			t.Errorf("the status is %+v", s)
		}
		writer, err := collections.NewMap[string, int](net.Node(1), "m", collections.Observer())
		if err != nil {
			t.Fatal(err)
		}
		waitOnline(t, writer)
		mustWrite[int](t)(writer.Put(t.Context(), "stays", 1))
		o := mustWrite[int](t)(writer.Put(t.Context(), "goes", 2, collections.TTL(3*time.Second)))
		waitVersion(t, o.Version, keeper)
		if err := writer.Close(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		for c := range keeper.Watch(t.Context(), o.Version) {
			if c.Kind != collections.Expired || c.Key != `"goes"` {
				t.Errorf("without other writers: %+v", c)
			}
			break
		}
		later := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(2), "m"))
		checkEntries(t, later.All(), map[string]int{"stays": 1})
	})
}

// A node with only a reader has no vote and cannot bootstrap the collection. It gets a vote when it opens its first
// writer, even if it is already a member.
func TestReaderThenWriter(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		first, err := collections.NewMap[collections.JSON, collections.JSON](net.Node(0), "m")
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		time.Sleep(time.Minute)
		if s := first.Status(); s.Online || !strings.Contains(s.Reason, "first writer") {
			t.Errorf("without a writer: %v, %q", s.Online, s.Reason)
		}
		m := intMap(t, net.Node(0), "m")
		mustWrite[int](t)(m.Put(t.Context(), 1, 1))
		voters := func(want int) {
			t.Helper()
			for end := time.Now().Add(onlineTimeout); m.Status().Group.Voters != want; time.Sleep(time.Millisecond) {
				if time.Now().After(end) {
					t.Fatalf("%d voters, want %d: %+v", m.Status().Group.Voters, want, m.Status().Group.Members)
				}
			}
		}
		for i := 1; i < 3; i++ {
			intMapReader(t, net.Node(i), "m")
		}
		time.Sleep(time.Minute)
		voters(1)
		for i := 1; i < 3; i++ {
			w := intMap(t, net.Node(i), "m")
			if s := w.Status(); s.Note != "" {
				t.Errorf("the note is %q", s.Note)
			}
		}
		voters(3)

		// The node adopts the writer's preference.
		r, err := collections.NewMapReader[int, int](net.Node(1), "reluctant")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		w := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "reluctant",
			collections.WithGroup(groups.WithPreference(groups.Reluctant))))
		waitOnline(t, w)
		if all := w.Status().Group.Members; len(all) != 1 || all[0].Preference != groups.Reluctant {
			t.Errorf("the member is %+v", all)
		}

		// A writer with Observer does not give the node a vote.
		m = intMap(t, net.Node(0), "jobs")
		intMapReader(t, net.Node(1), "jobs")
		worker := mustOpen[*collections.Map[int, int]](t)(collections.NewMap[int, int](net.Node(1), "jobs", collections.Observer()))
		mustWrite[int](t)(worker.Put(t.Context(), 1, 1))
		time.Sleep(time.Minute)
		voters(1)
	})
}
