package metastore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var prices = Key{"map", "prices"}

func TestCreateConfigureDelete(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		if all := must(c.stores[0].List(c.ctx))(t); len(all) > 0 || must(c.stores[0].Delete(c.ctx, prices))(t) || len(c.groups(0)) > 0 {
			t.Errorf("before the first creation, the list is %v and the groups are %v", all, c.groups(0))
		}
		tool := must(Open(c.addProgram(), Options{}))(t)
		for _, kind := range jsoncollection.KindNames() {
			d := must(tool.Create(c.ctx, Key{kind, "x"}, Config{}))(t)
			for i := range 3 {
				if !slices.Contains(c.groups(i), kind+" x") || d.State != "ready" || (d.Values == ValuesJSON) == jsoncollection.KindOf(kind).IsLock {
					t.Errorf("after creating %+v, node %d has %v", d, i, c.groups(i))
				}
			}
		}
		queue := Key{"queue", "x"}
		must(c.stores[1].Configure(c.ctx, queue, Config{Bound: new(2), Policy: &Policy{MaxAttempts: new(4)}}))(t)
		must(c.stores[2].Configure(c.ctx, queue, Config{Quota: new(int64(999)), Policy: &Policy{Backoff: new(50.0)}}))(t)
		q := must(collections.NewPriorityQueue[int, string, any](c.Node(0), "x"))(t)
		if s, p := q.Status(), q.Policy(); s.Bound != 2 || s.Quota != 999 || p.MaxAttempts != 4 || p.Backoff != 50*time.Millisecond {
			t.Errorf("got the bound %d, the quota %d and the policy %+v", s.Bound, s.Quota, p)
		}
		q.Close()
		must(tool.Create(c.ctx, queue, Config{Bound: new(2)}))(t)
		if _, err := tool.Create(c.ctx, queue, Config{Bound: new(3)}); !errors.Is(err, ErrExists) {
			t.Errorf("creation with other settings: %v", err)
		}
		c.addNodes(1)
		c.WaitFor("the added node", func() bool {
			return len(c.groups(4)) == len(jsoncollection.KindNames())+1 && c.keepers[4].Ready() == nil
		})
		for _, kind := range jsoncollection.KindNames() {
			if !must(tool.Delete(c.ctx, Key{kind, "x"}))(t) || must(tool.Delete(c.ctx, Key{kind, "x"}))(t) {
				t.Errorf("the %s was not deleted exactly once", kind)
			}
		}
		for i := range c.stores {
			if got := c.groups(i); len(got) != 1 {
				t.Errorf("after the deletions, node %d has %v", i, got)
			}
		}
	})
}

// A log gets its retention from its definition. Its deletion removes items and consumers, even if a program keeps it open.
func TestLog(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		key, store := Key{"log", "orders"}, c.stores[0]
		must(store.Create(c.ctx, key, Config{KeepBytes: new(int64(8000))}))(t)
		must(store.Configure(c.ctx, key, Config{KeepFor: new(3_600_000.0)}))(t)
		log := must(collections.NewLog[any](c.addProgram(), key.Name, collections.Observer()))(t)
		c.WaitUntil("the program's replica", func() error { return log.Strong(c.ctx) })
		for i := range 200 { // several parts and a tail
			must(log.Append(c.ctx, i))(t)
		}
		if err := errors.Join(log.Cursor("a").Seek(c.ctx, collections.Oldest()), log.Workers("b").Seek(c.ctx, collections.Oldest())); err != nil {
			t.Fatal(err)
		}
		if i := must(log.Info(c.ctx))(t); i.KeepBytes != 8000 || i.KeepFor != time.Hour || i.Oldest != 1 {
			t.Errorf("before the deletion: %+v", i)
		}
		if err := log.SetRetention(c.ctx, collections.KeepBytes(9000)); err != nil {
			t.Fatal(err)
		}
		if d := must(store.Configure(c.ctx, key, Config{KeepFor: new(7_200_000.0)}))(t); *d.KeepBytes != 9000 || must(log.Info(c.ctx))(t).KeepBytes != 9000 {
			t.Errorf("a change of the age limit has undone SetRetention: the size limit is %d", *d.KeepBytes)
		}
		for key, config := range map[Key]Config{key: {Quota: new(int64(1))}, prices: {KeepFor: new(1.0)}, {"log", "other"}: {KeepBytes: new(int64(-1))}} {
			if _, err := store.Create(c.ctx, key, config); !errors.Is(err, ErrInvalid) {
				t.Errorf("creating the %v: %v", key, err)
			}
		}
		if _, err := store.Create(c.ctx, key, Config{KeepBytes: new(int64(0))}); !errors.Is(err, ErrExists) {
			t.Errorf("creation with another retention: %v", err)
		}

		must(store.Delete(c.ctx, key))(t)
		must(store.Create(c.ctx, key, Config{}))(t)
		i := must(log.Info(c.ctx))(t)
		if i.Oldest != 201 || i.Next != 201 || i.Bytes != 0 || i.KeepBytes != 0 || i.MaxBytes != 1<<30 || i.KeepFor != 0 || len(i.Cursors)+len(i.Workers) > 0 {
			t.Errorf("after the deletion: %+v", i)
		}
	})
}

// A node is partitioned while a collection is deleted and created again. The longer it takes, the further the other
// nodes get: they remove the node from the group, and then from the catalog.
func TestPartitionedNodeDoesNotRestoreData(t *testing.T) {
	t.Parallel()
	for _, absence := range []time.Duration{0, 30 * time.Second, 7 * time.Minute} {
		t.Run(absence.String(), func(t *testing.T) {
			if absence > 0 {
				tier.Need(t, tier.CI, "it simulates a long partition")
			}
			simulate(t, func(t *testing.T, c *cluster) {
				c.addNodes(3)
				must(c.stores[0].Create(c.ctx, prices, Config{}))(t)
				c.put(2, "prices", "old")
				c.Isolate(2)
				time.Sleep(absence)
				must(c.stores[0].Delete(c.ctx, prices))(t)
				must(c.stores[1].Create(c.ctx, prices, Config{}))(t)
				c.put(0, "prices", "new")
				c.Heal()
				c.WaitFor("three voters", func() bool {
					n := c.Node(2).Status()
					g := groupIn(&n, c.stores[2].groupOf(prices))
					return hasJoined(g) && g.Voters == 3
				})
				time.Sleep(10 * time.Second) // long enough for a merge
				c.wantOnly("prices", "new", 0, 1, 2)
			})
		})
	}
}

func TestProgramKeepsDeletedCollectionOpen(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		must(c.stores[0].Create(c.ctx, prices, Config{Quota: new(int64(100))}))(t)
		m := must(collections.NewMap[string, int](c.addProgram(), "prices"))(t)
		first := collections.WithSequence(c.ctx, "importer", 1)
		must(m.Put(first, "old", 1))(t)
		must(c.stores[0].Delete(c.ctx, prices))(t)
		if _, deleted := c.stores[2].Lookup(prices); m.Strong(c.ctx) != nil || m.Len() > 0 || !deleted {
			t.Errorf("the program sees %d entries after the deletion; hidden: %v", m.Len(), deleted)
		}
		client := must(collections.NewMapClient[string, int](c.addProgram(), "prices"))(t)
		_, replicaErr := m.Put(c.ctx, "between", 1)
		_, clientErr := client.Put(c.ctx, "between", 1)
		for _, err := range []error{replicaErr, clientErr} {
			if !errors.Is(err, groups.ErrNotApplied) || !strings.Contains(err.Error(), "has been deleted") {
				t.Errorf("a write to the deleted collection: %v", err)
			}
		}
		must(c.stores[1].Create(c.ctx, prices, Config{}))(t)
		must(client.Put(c.ctx, "new", 0))(t)
		must(m.Put(first, "new", 1))(t) // the sequence numbers start again
		// A node that was frozen during the deletion clears the collection only now.
		if err := bridge.Collections.Replica(m).Configure(c.ctx, collectionadmin.Settings{Revision: 1, Reset: true}); err != nil || m.Status().Quota != 0 {
			t.Errorf("got %v and the quota %d", err, m.Status().Quota)
		}
		c.wantOnly("prices", "new", 0, 1, 2)
		must(c.stores[0].Delete(c.ctx, prices))(t)
		m.Close()
		c.WaitFor("the removal", func() bool { return len(c.groups(0))+len(c.groups(1))+len(c.groups(2)) == 3 })
	})
}

func TestCreateKeepsDataOfProgram(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		m := must(collections.NewMap[string, int](c.addProgram(), "prices"))(t)
		must(m.Put(c.ctx, "kept", 1))(t)
		if d := must(c.stores[0].Create(c.ctx, prices, Config{}))(t); d.Values != ValuesUntyped || m.Strong(c.ctx) != nil || m.Len() != 1 {
			t.Errorf("got %+v and %d entries", d, m.Len())
		}
	})
}

func TestFlagsCannotBeDeleted(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		stock := Key{"map", "stock"}
		must(c.stores[0].Create(c.ctx, prices, Config{}))(t)
		flagged := c.Add(mosaik.WithTags(NodeTag))
		c.DiscoverAll(c.ctx)
		for _, key := range []Key{stock, prices} {
			m := must(collections.NewMap[collections.JSON, collections.JSON](flagged, key.Name, collections.Voter()))(t)
			c.WaitUntil("the flag's collection", func() error { return m.Strong(c.ctx) })
		}
		c.keep(3, Options{Voter: true, Members: 3}, stock, prices)
		c.WaitFor("both flags in the list", func() bool {
			all := must(c.stores[1].List(c.ctx))(t)
			return len(all) == 2 && all[0].Source == "flag" && all[1].Source == "flag"
		})
		for _, key := range []Key{stock, prices} {
			must(c.stores[0].Create(c.ctx, key, Config{}))(t)
			if _, err := c.stores[0].Delete(c.ctx, key); !errors.Is(err, ErrFlagged) {
				t.Errorf("deletion of %v: %v", key, err)
			}
		}
	})
}

// The map stays invisible to nodes with another secret, and disappears if too few nodes can bootstrap it.
func TestOtherNodesAreUnaffected(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(1)
		c.addNodes(3, collections.WithSecret("the secret of the other team"))
		must(c.stores[1].Create(c.ctx, prices, Config{}))(t)
		if all := must(c.stores[0].List(c.ctx))(t); len(all) > 0 || len(c.groups(0)) > 0 {
			t.Errorf("the node without the secret lists %v and has %v", all, c.groups(0))
		}
		ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
		defer cancel()
		if _, err := c.stores[0].Create(ctx, prices, Config{}); !errors.Is(err, ErrUnavailable) {
			t.Errorf("creation on one of three nodes: %v", err)
		}
		if revoked, err := c.stores[0].Revoked(c.ctx, "id"); revoked || err != nil || c.keepers[0].Ready() != nil {
			t.Errorf("got %v and %v; ready: %v", revoked, err, c.keepers[0].Ready())
		}
		c.WaitFor("the map to close", func() bool { return len(c.groups(0)) == 0 })
	})
}

func TestRevocationAndReadiness(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		if err := c.stores[0].Revoke(c.ctx, "stolen", time.Now().Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
		c.stores[3] = must(Open(c.addProgram(), Options{}))(t) // a server that starts later
		for i, s := range c.stores {
			if !must(s.Revoked(c.ctx, "stolen"))(t) || must(s.Revoked(c.ctx, "other"))(t) {
				t.Errorf("node %d has the wrong revocations", i)
			}
		}
		c.Pause(1)
		c.Pause(2)
		c.WaitFor("the loss of readiness", func() bool { return c.keepers[0].Ready() != nil })
		late := c.Add()
		if err := late.Discovery().SyncWith(c.ctx, c.Node(0).Addr()); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(c.ctx, 10*time.Second)
		defer cancel()
		if _, err := must(Open(late, Options{}))(t).Revoked(ctx, "stolen"); !errors.Is(err, ErrUnavailable) {
			t.Errorf("a server that cannot read the revocations got %v", err)
		}
		c.Resume(1)
		c.Resume(2)
		c.WaitUntil("readiness", c.keepers[0].Ready)
	})
}

func TestInvalidSettings(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		kind   string
		config Config
	}{
		{"map", Config{Bound: new(1)}}, {"map", Config{Policy: &Policy{}}}, {"map", Config{Values: "xml"}}, {"lock", Config{Quota: new(int64(1))}},
		{"vec", Config{Bound: new(-1)}}, {"queue", Config{Policy: &Policy{Jitter: new(2.0)}}}, {"queue", Config{Policy: &Policy{Backoff: new(1e300)}}},
	} {
		if err := c.config.check(jsoncollection.KindOf(c.kind)); !errors.Is(err, ErrInvalid) {
			t.Errorf("case %d: got %v", i, err)
		}
	}
	for _, key := range []Key{{"stream", "x"}, {"map", " "}, {"map", MapName}, {"map", "a\nb"}} {
		if _, err := ParseKey(key.Kind, key.Name); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: got %v", key, err)
		}
	}
}

// A program with a replica is partitioned for so long that the nodes remove the deleted collection without it.
func TestPartitionedProgramDoesNotRestoreData(t *testing.T) {
	tier.Need(t, tier.CI, "it simulates a long partition")
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		must(c.stores[0].Create(c.ctx, prices, Config{}))(t)
		m := must(collections.NewMap[string, any](c.addProgram(), "prices"))(t)
		must(m.Put(c.ctx, "old", true))(t)
		c.Isolate(3)
		must(c.stores[0].Delete(c.ctx, prices))(t)
		c.WaitFor("the removal", func() bool { return len(c.groups(0)) == 1 })
		must(c.stores[1].Create(c.ctx, prices, Config{}))(t)
		for range 10 { // the longer history would absorb the program's commands
			c.put(0, "prices", "new")
		}
		c.Heal()
		c.WaitFor("the program", func() bool { return m.Has("new") })
		time.Sleep(10 * time.Second) // long enough for a merge
		c.wantOnly("prices", "new", 0, 1, 2, 3)
	})
}

// The program returns before the collection is created again, so the nodes join its history. No node may discard that later.
func TestAdoptedHistoryIsNotDeleted(t *testing.T) {
	tier.Need(t, tier.CI, "it simulates a long partition")
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		must(c.stores[0].Create(c.ctx, prices, Config{}))(t)
		m := must(collections.NewMap[string, any](c.addProgram(), "prices"))(t)
		must(m.Put(c.ctx, "old", true))(t)
		c.Isolate(3)
		must(c.stores[0].Delete(c.ctx, prices))(t)
		c.WaitFor("the removal", func() bool { return len(c.groups(0)) == 1 })
		deleted := m.Status().Group.History
		if err := m.Recover(c.ctx, must(m.RecoveryPlan(c.ctx))(t)); err != nil {
			t.Fatal(err)
		}
		c.Heal()
		c.DiscoverAll(c.ctx)
		must(c.stores[1].Create(c.ctx, prices, Config{}))(t)
		c.put(0, "prices", "new")
		c.WaitFor("the program", func() bool { return m.Has("new") })
		c.wantOnly("prices", "new", 0, 1, 2, 3)
		if g := m.Status().Group; len(g.Lineage) == 0 || g.Lineage[0].History != deleted {
			t.Fatalf("the nodes did not join the program's history: %v", g)
		}
		if w := (worker{records: must(c.stores[0].read(c.ctx))(t), key: prices}); w.isDeletedHistory(deleted) {
			t.Error("the ancestor of the current history counts as deleted")
		}
	})
}

// Package scope does not depend on the collections, so it has its own list of names.
func TestEveryKindHasAScope(t *testing.T) {
	t.Parallel()
	for _, kind := range jsoncollection.KindNames() {
		if got, ok := scope.Kind(kind); !ok || got != kind {
			t.Errorf("scope.Kind(%q) = %q, %v", kind, got, ok)
		}
	}
}
