package pebble_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// Nodes get a new key in a rolling restart. They continue with the data that is stored under the old key, and a node
// that leaves deletes that data.
func TestRollingKeyChangeKeepsData(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		cl.write(0, "one")
		old := cl.key
		cl.key = groups.RandomKey().Formerly(groups.RandomKey().Formerly(old))
		cl.net.Kill(0)
		cl.write(1, "two") // Node 0 misses this command.
		cl.restart(0)
		cl.net.WaitFor("the roll-out to continue", func() bool { return cl.groups[0].Status().Ready })
		if st := cl.groups[0].Status(); st.Online || !strings.Contains(st.Reason, "restart the next node") || strings.Contains(st.Reason, "Recover") {
			t.Errorf("alone with the new key: %v", st)
		}
		cl.net.Kill(1)
		cl.restart(1)
		cl.waitOnline(0, 1)
		cl.checkLines([]string{"one", "two"}, 0, 1)
		cl.net.Kill(2)
		cl.restart(2)
		cl.waitOnline(2)
		cl.write(2, "three")
		cl.checkLines([]string{"one", "two", "three"}, 0, 1, 2)
		for i := range 3 {
			cl.net.Kill(i)
		}
		if s := inspectOnlyGroup(t, cl.stores[1]); s.Name != "journal" || s.Known != cl.groups[1].ID() || s.Known == s.Group {
			t.Errorf("the store has %q as %s, known as %s", s.Name, s.Group, s.Known)
		}
		cl.restart(0)
		cl.net.WaitFor("the reason", func() bool { return strings.Contains(cl.groups[0].Status().Reason, "no quorum") })
		if st := cl.groups[0].Status(); st.Ready || strings.Contains(st.Reason, "the next") {
			t.Errorf("without a quorum after the rollout: %v", st)
		}
		cl.restart(1)
		cl.restart(2)
		cl.waitOnline(0, 1, 2)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := cl.groups[2].Leave(ctx); err != nil {
			t.Fatal(err)
		}
		if held, err := cl.stores[2].(logstore.Lister).Groups(); err != nil || len(held) != 0 {
			t.Errorf("left on disk: %v, %v", held, err)
		}
	})
}

// A program that does not find its log under a new key and name bootstraps an empty group next to it. Once the program names the
// former key, the group that has commands wins. If both groups have commands, the group of the current key wins.
func TestFormerKeySelectsGroupWithCommands(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 1)
		cl.write(0, "one")
		old := cl.key
		cl.key, cl.opts = groups.RandomKey(), append(cl.opts, groups.WithName("renamed"))
		restart := func(k groups.Key) {
			cl.key = k
			cl.net.Kill(0)
			cl.restart(0)
			cl.waitOnline(0)
		}
		key := cl.key
		restart(key)
		cl.checkLines(nil, 0)
		restart(key.Formerly(old))
		cl.checkLines([]string{"one"}, 0)
		restart(key)
		cl.write(0, "another")
		restart(key.Formerly(old))
		cl.checkLines([]string{"another"}, 0)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := cl.groups[0].Leave(ctx); err != nil {
			t.Fatal(err)
		}
		cl.join(0)
		cl.waitOnline(0)
		cl.checkLines(nil, 0) // The data under the former key is gone too.
	})
}

// Earlier releases derived a different key from a secret with a trailing newline. Data stored under that key still
// opens.
func TestKeyWithTrailingNewlineStillOpens(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 1)
		for i, key := range []groups.Key{groups.KeyFrom("secret\n").Former()[0], groups.KeyFrom("secret\n")} {
			cl.key = key
			cl.net.Kill(0)
			cl.restart(0)
			cl.waitOnline(0)
			if i == 0 {
				cl.write(0, "one")
			}
		}
		cl.checkLines([]string{"one"}, 0)
	})
}
