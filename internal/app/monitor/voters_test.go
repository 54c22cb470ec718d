package monitor

import (
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// Members report how many voters their group should have: all members up to three, and beyond that an odd number of at
// most MaxVoters.
func TestVotersExpected(t *testing.T) {
	t.Parallel()
	for members, want := range map[int]int{1: 1, 2: 2, 3: 3, 4: 3, 7: 5} {
		synctest.Test(t, func(t *testing.T) {
			net := testnet.Simulated(t, members/2+1)
			net.DiscoverAll(t.Context())
			for _, n := range net.Nodes() {
				if _, err := collections.NewMap[string, int](n, "stock", collections.ExpectMembers(members)); err != nil {
					t.Fatal(err)
				}
			}
			net.WaitFor("the group", func() bool { return net.Node(0).Status().Groups[0].Online })
			if got := net.Node(0).Status().Groups[0].VotersExpected; got != want {
				t.Errorf("with ExpectMembers(%d) the group expects %d voters, want %d", members, got, want)
			}
		})
	}
}
