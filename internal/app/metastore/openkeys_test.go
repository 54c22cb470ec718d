package metastore

import (
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
)

// The list that the keepers read after each change has no deleted collections.
func TestOpenKeysOmitTombstones(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		s, kept, deleted := c.stores[0], Key{"map", "kept"}, Key{"map", "deleted"}
		must(s.Create(c.ctx, deleted, Config{}))(t)
		must(s.Create(c.ctx, kept, Config{}))(t)
		must(s.Delete(c.ctx, deleted))(t)
		v := must(s.await(c.ctx, func(v *view) bool { return slices.Equal(v.open, openKeys{kept}) }))(t)
		reset := &collections.Change[string, record]{Kind: collections.Reset}
		if got := (openKeys{deleted}).after(v.records, reset); !slices.Equal(got, v.open) {
			t.Errorf("the list is %v after a reset, want %v", got, v.open)
		}
	})
}
