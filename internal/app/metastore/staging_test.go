package metastore

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// A collection whose definition a node has applied may have acknowledged writes.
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

func TestRestoreBeyondMaxCollections(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		s := c.keepers[0].store
		m := must(collections.NewMap[string, record](s.net, "definitions"))(t) // no keeper opens the collections in this map
		for i := range MaxCollections - 1 {
			must(m.Put(c.ctx, Key{"log", fmt.Sprint("log", i)}.mapKey(), record{State: stateActive}))(t)
		}
		replica := must(jsoncollection.KindOf("log").Replica(s.net, "restored", collections.Voter()))(t)
		must(0, s.awaitOnline(c.ctx, replica, func(string) {}))(t)
		must(s.stage(c.ctx, m, Key{"log", "last"}, replica))(t)
		if epoch, err := s.stage(c.ctx, m, Key{"log", "excess"}, replica); epoch != 0 || !errors.Is(err, ErrTooMany) {
			t.Errorf("stage returned %d, %v; want ErrTooMany", epoch, err)
		}
	})
}

func TestStagingTimesOut(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		s := c.keepers[0].store
		offline := must(collections.NewMap[string, record](s.net, "definitions", collections.ExpectMembers(3),
			collections.WithGroup(groups.WithConsensus(groups.Consensus{Patience: time.Minute}))))(t)
		replica := must(jsoncollection.KindOf("log").Replica(s.net, "restored", collections.Voter()))(t)
		must(0, s.awaitOnline(c.ctx, replica, func(string) {}))(t)
		start := time.Now()
		_, err := s.stage(c.ctx, offline, Key{"log", "restored"}, replica)
		if took := time.Since(start).Round(time.Second); err == nil || took != 20*time.Second {
			t.Errorf("stage returned %v after %v, want an error after 20s", err, took)
		}
	})
}
