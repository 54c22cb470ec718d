package pebble_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// journalV2 is the next version of journal. It imports the state of its predecessor at most once, and returns the lines
// that a command added.
type journalV2 struct {
	journal
	imported bool
}

type journalCommand struct {
	Import bool
	Lines  []string
}

func (*journalV2) Signature() id.ID { return id.Of("journal v2") }

func (j *journalV2) Apply(_ groups.ApplyContext, e journalCommand) []string {
	if e.Import && j.imported {
		return nil
	}
	j.imported = j.imported || e.Import
	j.lines = append(j.lines, e.Lines...)
	return e.Lines
}

// All nodes join both the old and the new group. Two nodes import the old state, and only one import takes effect. The
// nodes then leave the old group, which deletes its logs.
func TestMoveToAnotherSignature(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		cl.write(0, "one")
		cl.write(1, "two")
		for i := range 3 {
			cl.net.Close(i)
		}
		for i := range 3 {
			cl.restart(i)
			for j := range i {
				cl.connect(i, j)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		var newGroups []*groups.Group[journalCommand, struct{}, []string]
		for i := range 3 {
			g, err := groups.Join(cl.net.Node(i), cl.key, func() *journalV2 { return new(journalV2) }, groups.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
			newGroups = append(newGroups, g)
		}
		imports := 0
		for i := range 2 {
			old, err := cl.groups[i].Query(ctx, struct{}{}, groups.Strong)
			if err != nil {
				t.Fatal(err)
			}
			done, err := newGroups[i].Execute(ctx, journalCommand{Import: true, Lines: old.Value})
			if err != nil {
				t.Fatal(err)
			}
			if done.Value != nil {
				imports++
			}
		}
		if imports != 1 {
			t.Errorf("the state was imported %d times", imports)
		}
		if _, err := newGroups[2].Execute(ctx, journalCommand{Lines: []string{"three"}}); err != nil {
			t.Fatal(err)
		}
		for i, g := range newGroups {
			res, err := g.Query(ctx, struct{}{}, groups.Strong)
			if want := []string{"one", "two", "three"}; err != nil || !slices.Equal(res.Value, want) {
				t.Errorf("node %d has %q, %v, want %q", i, res.Value, err, want)
			}
			if err := cl.groups[i].Leave(ctx); err != nil {
				t.Errorf("leave the old group: %v", err)
			}
		}
		for i := range 3 {
			cl.net.Close(i)
			if held, err := groups.InspectStore(ctx, cl.stores[i]); err != nil || len(held) != 1 || held[0].Group != newGroups[i].ID() {
				t.Errorf("node %d holds %v, %v", i, held, err)
			}
		}
	})
}

// fragile is a journal that panics on one line unless it is fixed.
type fragile struct {
	journal
	fixed bool
}

func (f *fragile) Apply(ctx groups.ApplyContext, line string) []string {
	if line == "poison" {
		if !f.fixed {
			panic("poison command")
		}
		line = "(skipped)"
	}
	return f.journal.Apply(ctx, line)
}

// A command that makes Apply panic fails the group at every start, until a fixed version handles it. The fixed version
// keeps the signature, because no member has applied the command.
func TestPoisonCommand(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := open(t, t.TempDir())
		defer s.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cl := newCluster(t, 0)
		start := func(fixed bool) (*groups.Group[string, struct{}, []string], func()) {
			if len(cl.net.Up()) == 0 && len(cl.groups) == 0 {
				cl.net.Add(mosaik.WithStorage(s))
				cl.groups = append(cl.groups, nil)
			} else {
				cl.net.Restart(0)
			}
			g, err := groups.Join(cl.net.Node(0), cl.key, func() *fragile { return &fragile{fixed: fixed} }, cl.opts...)
			if err != nil {
				t.Fatal(err)
			}
			return g, func() { cl.net.Close(0) }
		}
		var panicked *groups.PanicError
		g, stop := start(false)
		if _, err := g.Execute(ctx, "one"); err != nil {
			t.Fatal(err)
		}
		if _, err := g.Execute(ctx, "poison"); !errors.As(err, &panicked) {
			t.Fatalf("poison: %v", err)
		}
		stop()
		g, stop = start(false)
		cl.net.WaitFor("it fails again", func() bool { return errors.As(g.Status().Failed, &panicked) })
		stop()
		g, stop = start(true)
		defer stop()
		if _, err := g.Execute(ctx, "two"); err != nil {
			t.Fatal(err)
		}
		if res, err := g.Query(ctx, struct{}{}, groups.Strong); err != nil || !slices.Equal(res.Value, []string{"one", "(skipped)", "two"}) {
			t.Fatalf("the fixed state machine has %q, %v", res.Value, err)
		}
	})
}

// A durable member that restarts with a different preference uses the new preference.
func TestChangedPreferenceTakesEffect(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 1)
		cl.waitOnline(0)
		opts := cl.opts
		cl.net.Close(0)
		cl.opts = append(opts[:len(opts):len(opts)], groups.WithPreference(groups.Reluctant))
		g := cl.restart(0)
		cl.waitOnline(0)
		if m := g.Members(); len(m) != 1 || m[0].Preference != groups.Reluctant {
			t.Errorf("the members are %+v", m)
		}
	})
}
