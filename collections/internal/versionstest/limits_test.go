package versionstest

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestSkippedEntriesBeyondLimit(t *testing.T) {
	type pair[N any] struct{ A, B N }
	simulate(t, "", func(t *testing.T, l *lab) {
		const limit = 10_000
		writer := must(collections.NewMap[string, pair[int64]](l.Node(0), "m"))
		entries := make(map[string]pair[int64])
		for i := range limit + 1 {
			entries[fmt.Sprint(i)] = pair[int64]{A: 1000}
		}
		must(writer.PutAll(l.ctx, maps.All(entries)))
		m := release[pair[int8]](l, 1)
		for range m.All() {
			t.Fatal("All yields an entry")
		}
		time.Sleep(2 * time.Minute)

		must(writer.Put(l.ctx, "k", pair[int64]{B: 1000}))
		check(m.Strong(l.ctx))
		m.Get("k")
		time.Sleep(2 * time.Minute)
		if note := m.Status().Note; !containsAll(note, "at least 10", "field B") || l.warnings("entries=10000", "field B") != 1 {
			t.Errorf("the note is %q, and the log is %s", note, &l.log)
		}
		if writer.Len() != limit+2 {
			t.Errorf("%d entries are left", writer.Len())
		}
	})
}

// A schema that is almost full has no room for companions.
func TestTypesBeyondLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	const limit = 256
	version := func(name string) *typ {
		return &typ{kind: record, fields: []field{{"Key", &typ{kind: text}}, {name, &typ{kind: text}}}}
	}
	s := store{replica.New(replica.KindTable), writers{declareCompanions: true, completeSchema: true, checkWrites: true}}
	var names []string
	var programs []program
	open := func(name string) {
		p, _ := s.open(version(name))
		names, programs = append(names, name), append(programs, p)
	}
	open("First")
	for i := range limit - 8 {
		s.apply(replica.Command{Do: []replica.Op{replica.DeclareOp(rowOf(version(fmt.Sprint("Unused", i))), 0)}})
	}
	for i := 0; len(s.Schema().Types) < limit; i++ {
		open(fmt.Sprint("F", i))
	}
	if res := s.Apply(replica.LogPosition{Version: s.Applied().Version + 1, Time: 1},
		&replica.Command{Do: s.Schema().Declaration(rowOf(version("Last")), 0, true)}); res.Problem != replica.TooManyTypes {
		t.Errorf("a further declaration has the problem %d", res.Problem)
	}

	for i, first := range programs {
		for k, second := range programs {
			s.apply(replica.NewCommand(0, replica.Op{Act: replica.Delete, Key: "k"}))
			check(first.write(map[string]any{names[i]: "kept"}))
			err := second.write(map[string]any{names[k]: "kept"})
			if got := jsonOf(withoutZeros(first.read())); got != jsonOf(map[string]any{names[i]: "kept"}) {
				t.Errorf("the write of %s returns %v, and %s reads %s", names[k], err, names[i], got)
			}
			if hasSuperset := max(i, k) < 3; hasSuperset && err != nil {
				t.Errorf("%s cannot write after %s: %v", names[k], names[i], err)
			}
		}
	}
}
