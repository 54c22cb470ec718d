package pebble_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// resignedJournal is a journal with another signature.
type resignedJournal struct{ journal }

func (*resignedJournal) Signature() id.ID { return id.Of("another journal") }

// stoppedAfterWrite returns a cluster of one node, which has stored one line and has then restarted without joining the group.
func stoppedAfterWrite(t *testing.T, key groups.Key) *cluster {
	cl := newSeparateNodes(t, 1)
	cl.key = key
	cl.join(0)
	cl.write(0, "one")
	cl.net.Close(0)
	cl.net.Restart(0)
	return cl
}

// wantRefusal checks that a write does not start a group beside the stored one, and that its error names the remedies.
func wantRefusal(t *testing.T, write func(context.Context) error) {
	t.Helper()
	err := write(t.Context())
	if !errors.Is(err, groups.ErrOffline) {
		t.Fatalf("the write returned %v, want ErrOffline", err)
	}
	for _, want := range []string{"CreatedWith", "Predecessor", "WithName", "mosaik store delete"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not name %s: %v", want, err)
		}
	}
}

func writeTo(g *journalGroup) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := g.Execute(ctx, "two")
		return err
	}
}

func TestChangedKeyDoesNotStartEmpty(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		first := groups.RandomKey()
		cl := stoppedAfterWrite(t, first)
		cl.key = groups.RandomKey()
		changed := cl.join(0)
		wantRefusal(t, writeTo(changed))
		if s := changed.Status(); s.Ready || !strings.Contains(s.Note, "holds 1 group that this node has not joined") {
			t.Errorf("the status is %v, want one that is not ready and notes the stored group", s)
		}

		// A program that joins both groups has meant them to be separate.
		cl.key = first
		cl.join(0)
		cl.checkLines([]string{"one"}, 0)
		if err := writeTo(changed)(t.Context()); err != nil || changed.Status().Note != "" {
			t.Errorf("with both groups joined, the write returned %v, and the note is %q", err, changed.Status().Note)
		}
	})
}

func TestChangedSignatureDoesNotStartEmpty(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := stoppedAfterWrite(t, groups.RandomKey())
		old := cl.groups[0].ID()
		changed, err := groups.Join(cl.net.Node(0), cl.key, func() *resignedJournal { return new(resignedJournal) }, groups.WithName("journal"),
			groups.BootstrapAlone())
		if err != nil {
			t.Fatal(err)
		}
		wantRefusal(t, writeTo(changed))
		if err := groups.DeleteStored(t.Context(), cl.stores[0], old); err != nil {
			t.Fatal(err)
		}
		if err := writeTo(changed)(t.Context()); err != nil {
			t.Errorf("after the deletion of the stored group, the write returned %v", err)
		}
	})
}

func TestChangedSecretDoesNotStartEmptyCollection(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newSeparateNodes(t, 1)
		put := func(opts ...collections.Option) func(context.Context) error {
			m, err := collections.NewMap[string, int](cl.net.Node(0), "seats", opts...)
			if err != nil {
				t.Fatal(err)
			}
			return func(ctx context.Context) error {
				_, err := m.Put(ctx, "12A", 1)
				return err
			}
		}
		if err := put()(t.Context()); err != nil {
			t.Fatal(err)
		}
		cl.net.Close(0)
		cl.net.Restart(0)
		wantRefusal(t, put(collections.WithSecret("added later")))
	})
}

// A node without a store has no old data, but does not bootstrap the group for a node that has.
func TestPeerInMemoryDoesNotStartEmptyBesideStoredGroup(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := stoppedAfterWrite(t, groups.RandomKey())
		cl.key = groups.RandomKey()
		cl.join(0)
		cl.net.Add()
		cl.groups = append(cl.groups, nil)
		cl.connect(1, 0)
		if err := writeTo(cl.join(1))(t.Context()); !errors.Is(err, groups.ErrOffline) {
			t.Errorf("the write returned %v, want ErrOffline", err)
		}
	})
}

func TestSeparateGroupsStartBesideStoredOne(t *testing.T) {
	root := groups.RandomKey()
	for name, c := range map[string]struct {
		first, second groups.Key
		opts          []groups.Option
	}{
		"derived keys": {root.Derive("a"), root.Derive("b"), nil},
		"another name": {root, groups.RandomKey(), []groups.Option{groups.WithName("second")}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				cl := stoppedAfterWrite(t, c.first)
				cl.key, cl.opts = c.second, append(cl.opts, c.opts...)
				start := time.Now()
				cl.join(0)
				cl.checkLines(nil, 0)
				if took := time.Since(start); took > 5*time.Second {
					t.Errorf("the bootstrap took %v", took)
				}
			})
		})
	}
}
