package metastore

import "testing"

// A node of an earlier release applies a staged definition, and serves the collection without a commit.
func TestAppliedRestoreIsNotDiscarded(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		s, key := c.keepers[0].store, Key{"log", "orders"}
		must(s.Create(c.ctx, key, Config{}))(t)
		m := must(s.write(c.ctx))(t)
		r, _ := m.Get(key.mapKey())
		must(m.Put(c.ctx, key.restoreKey(), record{State: stateCreating, Epoch: r.Epoch}))(t)
		must(0, discardRestore(c.ctx, m, key, r.Epoch))(t)
		must(s.Get(c.ctx, key))(t)
	})
}
