package host

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/id"
)

// From any initial distribution, balancing converges quickly, and no node then leads more than its share plus the
// slack.
func TestBalanceConverges(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		nodes := make([]id.PeerID, rapid.IntRange(1, 7).Draw(t, "nodes"))
		for i := range nodes {
			nodes[i] = id.PeerID{byte(i + 1)}
		}
		groups := make([]leadership, rapid.IntRange(0, 300).Draw(t, "groups"))
		pick := rapid.IntRange(0, len(nodes)-1)
		first := pick.Draw(t, "first")
		for i := range groups {
			leader := nodes[first]
			if rapid.Bool().Draw(t, "spread") {
				leader = nodes[pick.Draw(t, "leader")]
			}
			groups[i] = leadership{leader: leader, voters: nodes, movable: true}
		}
		share := float64(len(groups)) / float64(len(nodes))
		still := 0
		for round := 0; still < len(nodes); round++ {
			if round > 500 {
				t.Fatal("balancing does not converge")
			}
			self := nodes[round%len(nodes)]
			moves := planTransfers(self, groups)
			for _, m := range moves {
				if groups[m.group].leader != self || m.to == self {
					t.Fatalf("%v planned the invalid transfer %v", self, m)
				}
				groups[m.group].leader = m.to
			}
			still++
			if len(moves) > 0 {
				still = 0
			}
		}
		leads := make(map[id.PeerID]int)
		for _, s := range groups {
			leads[s.leader]++
		}
		for _, n := range nodes {
			if float64(leads[n]) > share+max(balanceSlack, share/8)+0.5 {
				t.Errorf("%v leads %d groups, its share is %.1f", n, leads[n], share)
			}
		}
	})
}

// A node transfers nothing if it has few groups, if its groups are not movable, or if no other node is a better leader.
func TestBalanceAvoidsNeedlessTransfers(t *testing.T) {
	t.Parallel()
	a, b, c := id.PeerID{1}, id.PeerID{2}, id.PeerID{3}
	many := func(n int, s leadership) (out []leadership) {
		for range n {
			out = append(out, s)
		}
		return out
	}
	for name, groups := range map[string][]leadership{
		"few groups":        many(6, leadership{leader: a, voters: []id.PeerID{a, b, c}, movable: true}),
		"nothing movable":   many(60, leadership{leader: a, voters: []id.PeerID{a, b, c}}),
		"no other node":     many(60, leadership{leader: a, voters: []id.PeerID{a}, movable: true}),
		"led by others":     many(60, leadership{leader: b, voters: []id.PeerID{a, b, c}, movable: true}),
		"nothing known":     many(60, leadership{}),
		"successor is busy": append(many(20, leadership{leader: a, voters: []id.PeerID{a, b}, movable: true}), many(20, leadership{leader: b, voters: []id.PeerID{b, c}})...),
	} {
		if moves := planTransfers(a, groups); len(moves) != 0 {
			t.Errorf("%s: %v", name, moves)
		}
	}
}
