package groups_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// Calls made before a node has joined the group take effect in order, even if the node runs a newer program.
func TestFirstCallsKeepTheirOrder(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		var want []string
		for i, joinNode := range []func(*testing.T, *mosaik.Network, groups.Key, ...groups.Option) versionedMember{joinOld, joinNew} {
			g := joinNode(t, net.Node(i), key)
			var wg sync.WaitGroup
			for range 50 {
				amount := len(want)
				want = append(want, fmt.Sprintf("{a b %d}", amount))
				wg.Go(func() { mustPay(t, g, amount, "") })
				synctest.Wait()
				time.Sleep(time.Millisecond)
			}
			wg.Wait()
			equal(t, "order", g.lines(t), strings.Join(want, " "))
		}
	})
}
