package groups_test

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// If the bootstrapping member leaves immediately, a member that was waiting for it bootstraps the group instead.
func TestBootstrapMemberLeavesImmediately(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var members []*counterGroup
		online := make(chan int, 3)
		for i := range 3 {
			g := join(t, net.Node(i), key)
			members = append(members, g)
			go func() {
				if g.When().Online(t.Context()) == nil {
					online <- i
				}
			}()
		}
		bootstrapping := <-online
		net.Close(bootstrapping)
		for i, g := range members {
			if i != bootstrapping {
				execute(t, g, 3)
			}
		}
	})
}
