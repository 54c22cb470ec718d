package host

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
)

// absentHosts returns n peers on separate hosts, whose numbers start at first.
func absentHosts(first, n int, like absentee) (peers []absentee) {
	for i := first; i < first+n; i++ {
		like.PeerAddr = id.PeerAddr{ID: id.PeerID(id.Of(fmt.Sprint(i))), Addrs: []string{fmt.Sprint("/memory/", i)}}
		peers = append(peers, like)
	}
	return peers
}

// waits reports whether the absent peers block a bootstrap.
func (a *absentees) waits(e bootstrap.Evidence, unreachable ...absentee) bool {
	e.Obstacles = a.obstacles(unreachable, func(absentee) bool { return false }, id.PeerID.Short)
	return bootstrap.Judge(e).Wait != bootstrap.NoWait
}

// The limit on the remembered peers never turns a wait into a start.
func TestMoreThanMaxAbsent(t *testing.T) {
	t.Parallel()
	two, inMemory := bootstrap.Evidence{Connected: 2, Expected: 3}, absentee{expires: time.Now()}
	t.Run("members in memory displace none on disk", func(t *testing.T) {
		var a absentees
		if !a.waits(two, append(absentHosts(0, maxAbsent, inMemory), absentHosts(maxAbsent, 2, absentee{})...)...) || !a.waits(two) {
			t.Error("the group starts when the peer entries have expired")
		}
	})
	t.Run("members in memory all count", func(t *testing.T) {
		var a absentees
		many := bootstrap.Evidence{Connected: maxAbsent + 1, Expected: maxAbsent + 1}
		if !a.waits(many, absentHosts(0, maxAbsent+1, inMemory)...) {
			t.Error("the group starts beside as many unreachable members")
		}
		if a.waits(two) {
			t.Error("the members count after their peer entries have expired")
		}
	})
	for name, like := range map[string]absentee{"members on disk": {}, "holders": {holder: true}} {
		for _, further := range []int{0, 2} {
			t.Run(fmt.Sprint(maxAbsent+further, " ", name), func(t *testing.T) {
				var a absentees
				peers := absentHosts(0, maxAbsent+further, like)
				first, again := a.waits(two, peers...), a.waits(two, peers...)
				if !first || !again || len(a.peers) != maxAbsent {
					t.Fatalf("the group starts, or %d peers are remembered", len(a.peers))
				}
				for _, p := range peers[:maxAbsent] { // they return without the group
					a.forget(p.ID)
				}
				if got := a.waits(two); got != (further > 0) {
					t.Errorf("the member waits: %v", got)
				}
				if a.waits(bootstrap.Evidence{Connected: 2, Expected: 3, Lost: true}) {
					t.Error("the member waits despite an operator's order")
				}
			})
		}
	}
}

// A roll-out that starts with an upgrade or adds a store changes only the tag for the store.
func TestSiblingsIgnoreStoreTag(t *testing.T) {
	t.Parallel()
	store, shop, other := id.Of(node.StoreTag), id.Of("shop"), id.Of("other")
	for _, c := range []struct {
		own, peer []id.ID
		want      bool
	}{
		{[]id.ID{store, shop}, []id.ID{shop}, true},
		{[]id.ID{shop}, []id.ID{shop, store}, true},
		{[]id.ID{store, shop}, []id.ID{store, other}, false},
		{[]id.ID{store}, []id.ID{store}, false},
	} {
		if got := shareProgramTags(c.own, c.peer); got != c.want {
			t.Errorf("%v and %v: got %v", c.own, c.peer, got)
		}
	}
}
