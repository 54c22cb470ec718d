package groups_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// On a wide-area network, a call takes two round trips on a follower and one on the leader. The member with the tag
// becomes the leader even though it joins last, and again after it has been unreachable.
func TestPreferLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 84 * time.Millisecond
		net := testnet.Simulated(t, 2, testnet.Links(testnet.Link{Delay: roundTrip / 2}), testnet.Patience(time.Minute))
		net.Add(mosaik.WithTags("eu"))
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		if _, err := groups.Join(net.Node(0), key, newCounter, groups.PreferLeader(" ")); err == nil {
			t.Error("an empty tag was accepted")
		}
		var gs []*counterGroup
		for _, node := range net.Nodes() {
			gs = append(gs, join(t, node, key, groups.PreferLeader("eu")))
			within(t, 6*time.Second, "online", gs[len(gs)-1].When().Online)
		}
		if err := gs[0].SetPreference(groups.Normal); err != nil { // the tag still applies
			t.Fatal(err)
		}
		net.WaitFor("the preferred leader", gs[2].IsLeader)
		time.Sleep(time.Second)
		for i, want := range map[int]time.Duration{0: 2 * roundTrip, 2: roundTrip} {
			start := time.Now()
			execute(t, gs[i], 1)
			took := time.Since(start)
			t.Logf("a call on member %d takes %v", i, took)
			if took < want || took > want+roundTrip/4 {
				t.Errorf("want %v", want)
			}
		}
		net.Isolate(2)
		start := time.Now()
		net.WaitFor("another leader", func() bool { return gs[0].IsLeader() || gs[1].IsLeader() })
		if took := time.Since(start); took > 5*time.Second {
			t.Errorf("the failover took %v", took)
		}
		if err := gs[0].LeadershipTransfer(t.Context(), net.Node(0).ID()); err != nil {
			t.Fatal(err)
		}
		net.Heal()
		net.WaitFor("the preferred leader's return", func() bool {
			leader, _ := gs[0].Leader()
			return leader == net.Node(2).ID()
		})
	})
}
