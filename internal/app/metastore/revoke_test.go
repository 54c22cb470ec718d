package metastore

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
)

// wantUnknown checks that a store cannot tell whether a token is revoked.
func (c *cluster) wantUnknown(s *Store) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
	defer cancel()
	if revoked, err := s.Revoked(ctx, "stolen"); !errors.Is(err, ErrUnavailable) || s.Settled() {
		c.t.Errorf("got %v and %v, want ErrUnavailable; settled: %v", revoked, err, s.Settled())
	}
}

func (c *cluster) revoke(tokenID string, expires time.Time) {
	c.t.Helper()
	if err := c.stores[0].Revoke(c.ctx, tokenID, expires); err != nil {
		c.t.Fatal(err)
	}
}

// A server that requires the revocations, and a storage node with an empty store, start while the nodes with the
// revocations are unreachable.
func TestStartWithoutStorageNodes(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		c.revoke("stolen", time.Time{})
		server := must(Open(c.Add(), Options{}))(t)
		server.RequireMap()
		replacement := must(Open(c.Add(mosaik.WithTags(NodeTag)), Options{Voter: true, Members: 3}))(t)
		c.Partition([]int{0, 1, 2}, []int{3}, []int{4})
		c.wantUnknown(server)
		c.wantUnknown(replacement)
		if all, err := server.List(c.ctx); !errors.Is(err, ErrUnavailable) {
			t.Errorf("the server lists %v with the error %v", all, err)
		}
		c.Heal()
		c.DiscoverAll(c.ctx)
		if !must(server.Revoked(c.ctx, "stolen"))(t) {
			t.Error("the server accepts the token")
		}
		c.WaitFor("the replacement", func() bool { return must(replacement.Revoked(c.ctx, "stolen"))(t) })
	})
}

// A server that has seen a node with the revocations does not forget them when that node stops too.
func TestLastStorageNodeStops(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		c.revoke("stolen", time.Time{})
		c.Pause(1)
		c.Pause(2)
		c.WaitFor("the loss of the quorum", func() bool { return c.keepers[0].Ready() != nil })
		late := c.Add()
		if err := late.Discovery().SyncWith(c.ctx, c.Node(0).Addr()); err != nil {
			t.Fatal(err)
		}
		server := must(Open(late, Options{}))(t)
		c.wantUnknown(server)
		c.Isolate(3)
		c.WaitFor("the server to drop its peers", func() bool { return len(server.advertisers(server.group)) == 0 })
		time.Sleep(3 * syncTimeout)
		c.wantUnknown(server)
		c.Resume(1)
		c.Resume(2)
	})
}

// The storage nodes create the map for a server that requires it.
func TestRequiredRevocationsInNewNetwork(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		server := must(Open(c.addProgram(), Options{}))(t)
		server.RequireMap()
		if must(server.Revoked(c.ctx, "id"))(t) {
			t.Error("the token is revoked")
		}
	})
}

// Of several revocations of one id, the longest applies, whatever their order.
func TestLongestRevocationApplies(t *testing.T) {
	simulate(t, func(t *testing.T, c *cluster) {
		c.addNodes(3)
		soon, late := time.Now().Add(time.Hour), time.Now().Add(1000*time.Hour)
		for tokenID, expiries := range map[string][]time.Time{"a": {soon, late}, "b": {late, soon}, "c": {soon, {}}, "d": {{}, soon}} {
			for _, expires := range expiries {
				c.revoke(tokenID, expires)
			}
			want := map[bool]uint64{true: uint64(late.Unix())}[tokenID < "c"]
			if r, ok := c.stores[0].view.Load().records.Get(revokedPrefix + tokenID); !ok || r.Revision != want {
				t.Errorf("after revocations until %v, the record has the expiry %d, want %d", expiries, r.Revision, want)
			}
		}
	})
}
