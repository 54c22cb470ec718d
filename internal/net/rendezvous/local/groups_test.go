package local

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

func TestGroups(t *testing.T) {
	t.Parallel()
	dir := base(t)
	reader, writer := publish(t, dir, 1), publish(t, dir, 2)
	var groups []id.ID
	for i := range maxGroups + 2 {
		groups = append(groups, id.Of(fmt.Sprint(i)))
	}
	e, _ := reader.Find(peer(2))
	if _, known := e.InGroup(groups[0]); known {
		t.Error("a file without the field lists its groups")
	}
	for _, c := range []struct {
		groups             int
		changed, in, known bool
	}{
		{0, true, false, true},
		{0, false, false, true},
		{1, true, false, true},
		{maxGroups, true, true, true},
		{maxGroups + 1, true, false, false},
		{maxGroups + 2, false, false, false},
		{2, true, true, true},
	} {
		changed := writer.SetGroups(slices.Values(groups[:c.groups]))
		if err := writer.Publish(addrOf(2), 1); err != nil {
			t.Fatal(err)
		}
		e, found := reader.Find(peer(2))
		if in, known := e.InGroup(groups[1]); !found || changed != c.changed || in != c.in || known != c.known {
			t.Errorf("%+v: found %v, changed %v, in %v, known %v", c, found, changed, in, known)
		}
	}
}
