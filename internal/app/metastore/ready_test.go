package metastore

import (
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// Empty nodes become ready one after another, but list no collections without a quorum.
func TestNewNodesAreReadyWithoutQuorum(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		for i := range 2 {
			c.Add(mosaik.WithTags(NodeTag))
			c.keep(i, Options{Voter: true, Members: 5})
			c.DiscoverAll(c.ctx)
			if c.keepers[i].Ready() == nil {
				t.Errorf("node %d is ready before it has searched for peers", i)
			}
			c.WaitUntil("readiness", c.keepers[i].Ready)
			_, err := c.stores[i].List(c.ctx)
			if !errors.Is(err, ErrUnavailable) {
				t.Errorf("List on node %d returned %v", i, err)
			}
		}
	})
}

// An empty node that has seen a peer with collections is never ready without a quorum, even after that peer is lost.
func TestEmptyNodeRemembersHistory(t *testing.T) {
	for _, name := range []string{MapName, "stock"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, c *cluster) {
				var m *collections.Map[string, record]
				for range 3 {
					m = must(collections.NewMap[string, record](c.Add(mosaik.WithTags(NodeTag)), name, collections.ExpectMembers(3)))(t)
				}
				c.DiscoverAll(c.ctx)
				c.WaitFor("three voters", func() bool { return m.Status().Group.Voters == 3 })
				c.Kill(0)
				c.Kill(1)
				c.Add(mosaik.WithTags(NodeTag))
				c.keep(3, Options{Voter: true, Members: 5})
				must(0, c.Node(3).Discovery().SyncWith(c.ctx, c.Node(2).Addr()))(t)
				for second := range 600 {
					if second == 5 {
						c.Kill(2)
					}
					if c.keepers[3].Ready() == nil {
						t.Fatalf("the node is ready after %d s", second)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}
