package groups_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Leadership of sixty groups is balanced across three nodes: after the first node has bootstrapped them all, after a
// node has left, and after it has returned. Once balanced, the leaders do not move.
func TestLeadershipIsBalanced(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const nodes, count = 3, 60
		net := testnet.Simulated(t, nodes, testnet.Patience(5*time.Minute))
		net.DiscoverAll(t.Context())
		var keys []groups.Key
		for i := range count {
			keys = append(keys, groups.KeyFrom(fmt.Sprint("group ", i)))
		}
		all := make([][]*counterGroup, nodes)
		joinNode := func(node int) {
			all[node] = nil
			for _, key := range keys {
				all[node] = append(all[node], join(t, net.Node(node), key, fastConsensus))
			}
		}
		leads := func() (n [nodes]int) {
			for _, i := range net.Up() {
				for _, g := range all[i] {
					if g.IsLeader() {
						n[i]++
					}
				}
			}
			return n
		}
		// A node that leads up to four groups more than its share transfers none.
		spread := func(lower, upper int) {
			t.Helper()
			net.WaitUntil("the leaders are spread", func() error {
				n := leads()
				for _, i := range net.Up() {
					if n[i] < lower || n[i] > upper {
						return fmt.Errorf("the nodes lead %v", n)
					}
					for _, g := range all[i] {
						if g.Status().Voters != len(net.Up()) {
							return fmt.Errorf("node %d:\n%v", i, g.Status())
						}
					}
				}
				return nil
			})
			time.Sleep(10 * time.Second) // let transfers in progress finish
			before := leads()
			t.Logf("the nodes lead %v", before)
			time.Sleep(2 * time.Minute)
			if after := leads(); after != before {
				t.Errorf("the nodes led %v, and two minutes later %v", before, after)
			}
		}
		joinNode(0)
		net.WaitFor("the first node leads all", func() bool { return leads() == [nodes]int{count, 0, 0} })
		joinNode(1)
		joinNode(2)
		spread(count/3-10, count/3+4)

		net.Close(0)
		spread(count/2-15, count/2+4)

		net.Restart(0)
		joinNode(0)
		spread(count/3-10, count/3+4)
	})
}
