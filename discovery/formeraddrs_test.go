package discovery

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// While the only seed node is down, the other nodes restart one by one with new identities at their old addresses, and
// still find each other. The seed node is found too when it returns.
func TestRollingRestartWithSeedDown(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	runSim(t, func(t *testing.T, w *simNetwork) {
		open := func(n int) *testNode {
			return w.start(nodeOptions{listen: fmt.Sprintf("/memory/%d", 100+n), peers: []string{"/memory/100"}})
		}
		nodes := []*testNode{open(0), open(1), open(2)}
		waitConverged(t, 10*time.Second, nodes...)
		nodes[0].kill()
		for range 2 {
			for i := 1; i < 3; i++ {
				nodes[i].stop()
				time.Sleep(5 * time.Second)
				nodes[i] = open(i)
				waitConverged(t, 30*time.Second, nodes[1:]...)
			}
		}
		time.Sleep(time.Hour)
		nodes[0] = open(0)
		waitConverged(t, 30*time.Second, nodes...)
	})
}

func TestUpdateFormerAddrs(t *testing.T) {
	t.Parallel()
	now := time.Now()
	event := func(kind EventKind, n int, addrs ...string) Event {
		p := id.PeerID{byte(n), byte(n >> 8), 1}
		return Event{Kind: kind, Peer: p, Reason: Left, Entry: newEntry(id.ID{}, PeerAddr{ID: p, Addrs: addrs}, 1)}
	}
	var addrList []formerAddr
	for n := range 100 {
		addrList = updateFormerAddrs(addrList, event(Departed, n, fmt.Sprintf("/ip4/10.0.0.%d/tcp/4001", n), "/ip4/127.0.0.1/tcp/1"), now)
	}
	if len(addrList) != maxFormerAddrs || len(addrList[0].site) != 1 || addrList[maxFormerAddrs-1].peer != (id.PeerID{99, 0, 1}) {
		t.Errorf("former addresses = %v", addrList)
	}
	// another peer took over the address
	addrList = updateFormerAddrs(addrList, event(Discovered, 200, "/ip4/10.0.0.99/tcp/4001"), now)
	// the peer returned at another address
	addrList = updateFormerAddrs(addrList, event(Discovered, 98, "/ip4/10.0.0.7/tcp/4001"), now)
	addrList = updateFormerAddrs(addrList, event(Departed, 300, "/ip6/::1/tcp/4001"), now)
	if len(addrList) != maxFormerAddrs-2 {
		t.Errorf("remaining addresses = %v", addrList)
	}
}
