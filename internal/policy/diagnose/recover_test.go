package diagnose

import (
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

func TestRecoverCommands(t *testing.T) {
	t.Parallel()
	lost := func(names ...string) (groups []status.Group) {
		for i, name := range names {
			groups = append(groups, status.Group{ID: id.ID{byte(i + 1)}, Name: name, History: "h", Code: status.CodeQuorumLost, Members: []status.Member{
				{Name: "gone"},
				{Name: "new", Answered: true, Role: "joining"},
				{Name: "broken", Answered: true, Role: "failed", Applied: 9},
				{Name: "added", Answered: true, Role: "learner"},
				{Name: "db", Answered: true, Role: "observer", Applied: 7},
			}})
		}
		return groups
	}
	for _, tc := range []struct {
		network string
		groups  []status.Group
		want    string
	}{
		{"bob's shop", lost("map visits", "$x"), `'bob'\''s shop' 'map visits' '$x'`},
		{"-shop", lost("-v", "", "e\u0301"), "-- -shop 0100000000 0200000000 0300000000"},
		{"shop", append(lost("stock"), status.Group{Name: "stock", Replaced: true}), "shop 0100000000"},
		{"shop", append(lost("stock"), status.Group{Name: "map stock", Online: true, Collection: status.Collection{Name: "stock"}}), "shop 0100000000"},
		{"shop", lost("a", "b", "c", "d", "e", "f"), "--all shop"},
		{"shop", lost("map mosaik.meta", "map stock"), "--all shop"},
	} {
		got := For(status.CodeQuorumLost).Text(tc.network, tc.groups...)
		want := "Without --yes, the following command only prints its plan.\n  On the host of db (0000000000), which has the data:\n    mosaik recover " + tc.want
		if !strings.HasSuffix(got, want) || strings.Contains(got, "NETWORK") {
			t.Errorf("got %s\nwant the end %s", got, want)
		}
	}
}

func TestRestoreMergeCopy(t *testing.T) {
	t.Parallel()
	for store, want := range map[string]string{
		"data/store": `"mosaik restore 'my data/a.backup' --data data"`,
		"data/raft":  `"mosaik store restore data/raft 'my data/a.backup'"`,
	} {
		want = `run "mosaik store delete ` + store + ` 0100000000 --yes" on each, and then, with this file on a majority of them, ` + want
		if got := RestoreMergeCopy(Target{Group: "0100000000", Store: store}, "my data/a.backup"); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant it to contain %s", got, want)
		}
	}
}
