package pebble_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Nodes are restarted with another key, one after the other. They continue with what they have stored under the old
// one, and a node that leaves keeps nothing of it.
func TestAnotherKey(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	t.Parallel()
	tm := newTeam(t, 3)
	tm.online(0, 1, 2)
	tm.voters(0, 3)
	tm.write(0, "one")
	old := tm.key
	tm.key = groups.RandomKey().Formerly(groups.RandomKey().Formerly(old))
	tm.net.Kill(0)
	tm.write(1, "two") // which node 0 lacks
	tm.restart(0)
	tm.net.WaitFor("the roll-out to continue", func() bool { return tm.groups[0].Status().Ready })
	if st := tm.groups[0].Status(); st.Online || !strings.Contains(st.Reason, "continue with the next") || strings.Contains(st.Reason, "Recover") {
		t.Errorf("alone with the new key: %v", st)
	}
	tm.net.Kill(1)
	tm.restart(1)
	tm.online(0, 1)
	tm.reads([]string{"one", "two"}, 0, 1)
	tm.net.Kill(2)
	tm.restart(2)
	tm.online(2)
	tm.write(2, "three")
	tm.reads([]string{"one", "two", "three"}, 0, 1, 2)
	for i := range 3 {
		tm.net.Kill(i)
	}
	if s := stored(t, tm.stores[1]); s.Name != "journal" || s.Known != tm.groups[1].ID() || s.Known == s.Group {
		t.Errorf("the store has %q as %s, known as %s", s.Name, s.Group, s.Known)
	}
	tm.restart(0)
	tm.net.WaitFor("the reason", func() bool { return strings.Contains(tm.groups[0].Status().Reason, "no quorum") })
	if st := tm.groups[0].Status(); st.Ready || strings.Contains(st.Reason, "the next") {
		t.Errorf("without a majority after the roll-out: %v", st)
	}
	tm.restart(1)
	tm.restart(2)
	tm.online(0, 1, 2)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := tm.groups[2].Leave(ctx); err != nil {
		t.Fatal(err)
	}
	if held, err := tm.stores[2].(logstore.Lister).Groups(); err != nil || len(held) != 0 {
		t.Errorf("left on disk: %v, %v", held, err)
	}
}

// A program that did not find its log has begun a group without commands beside it. The one with commands counts, until
// both have some: then it is the present one.
func TestBegunBesideALog(t *testing.T) {
	t.Parallel()
	tm := newTeam(t, 1)
	tm.write(0, "one")
	old := tm.key
	tm.key = groups.RandomKey()
	restart := func(k groups.Key) {
		tm.key = k
		tm.net.Kill(0)
		tm.restart(0)
		tm.online(0)
	}
	key := tm.key
	restart(key)
	tm.reads(nil, 0)
	restart(key.Formerly(old))
	tm.reads([]string{"one"}, 0)
	restart(key)
	tm.write(0, "another")
	restart(key.Formerly(old))
	tm.reads([]string{"another"}, 0)

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := tm.groups[0].Leave(ctx); err != nil {
		t.Fatal(err)
	}
	tm.join(0)
	tm.online(0)
	tm.reads(nil, 0) // and not what was there before
}

// A key file that ends with a newline gave another key in earlier versions. What is stored under that opens.
func TestStoredUnderAnUncleanedKey(t *testing.T) {
	t.Parallel()
	tm := newTeam(t, 1)
	for i, key := range []groups.Key{groups.KeyFrom("secret\n").Former()[0], groups.KeyFrom("secret\n")} {
		tm.key = key
		tm.net.Kill(0)
		tm.restart(0)
		tm.online(0)
		if i == 0 {
			tm.write(0, "one")
		}
	}
	tm.reads([]string{"one"}, 0)
}
