package inspect

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// The overview states a cause once, and names only the nodes that have it. The groups keep their full reasons.
func TestOverviewNamesCauseOnce(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		expired, isolated     int // numbers of nodes
		cause, effect, detail string
	}{
		"one ticket":  {1, 0, "has expired", "are still online", "validators"},
		"two tickets": {2, 0, "have expired", "are offline", "no bond to"},
		"all tickets": {3, 0, "have expired", "are offline", "validators"},
		"lost voters": {0, 2, "no quorum", "are offline", "voters reachable"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, issuer := testnet.Simulated(t, 3), tickettest.New("shop")
				issuer.Give(t, 30*time.Second, net.Nodes()[:tc.expired]...)
				issuer.Give(t, time.Hour, net.Nodes()[tc.expired:]...)
				net.DiscoverAll(t.Context())
				for _, n := range net.Nodes() {
					for _, name := range []string{"stock", "prices"} {
						if _, err := collections.NewMap[int, int](n, name, collections.ExpectMembers(3), collections.RequireTicket(issuer)); err != nil {
							t.Fatal(err)
						}
					}
				}
				net.WaitFor("three voters", func() bool {
					return !slices.ContainsFunc(net.Node(2).Status().Groups, func(g status.Group) bool { return g.Voters < 3 })
				})
				for i := range tc.isolated {
					net.Isolate(i)
				}
				time.Sleep(2 * time.Minute) // An online group has removed the rejected voter by then.
				var reports []status.Node
				for _, n := range net.Nodes()[tc.isolated:] {
					reports = append(reports, n.Status())
				}
				merged := status.Merge(nil, reports)
				unwrap := func(text string) string { return strings.Join(strings.Fields(text), " ") }
				paragraphs := strings.Split(Overview(merged), "\n\n")
				notes, advice := unwrap(paragraphs[len(paragraphs)-2]), paragraphs[len(paragraphs)-1]
				if strings.Count(notes, tc.cause) != 1 || !strings.Contains(notes, tc.effect) || strings.Count(notes, "map stock") != 1 ||
					strings.Contains(notes, tc.detail) || strings.Count(advice, "->") != 1 {
					t.Errorf("want one cause and one remedy, got:\n%s\n%s", notes, advice)
				}
				for i, n := range net.Nodes() {
					if got, want := strings.Contains(notes, n.ID().Short()), i < tc.expired+tc.isolated; got != want {
						t.Errorf("node %d is named: got %v, want %v: %s", i, got, want, notes)
					}
				}
				if text := Groups(merged); !strings.Contains(unwrap(text), tc.detail) {
					t.Errorf("the groups lack %q:\n%s", tc.detail, text)
				}
			})
		})
	}
}

// The overview has one note for a missing voter, however many groups lack it.
func TestOverviewNamesMissingVoterOnce(t *testing.T) {
	t.Parallel()
	members := []status.Member{{ID: id.PeerID{1}, Voter: true, Reachable: true}, {ID: id.PeerID{2}, Name: "db2", Voter: true}}
	for note, members := range map[string][]status.Member{"is not in the network": members, "expected voters": members[:1]} {
		report := status.Node{ID: members[0].ID}
		for i := range byte(3) {
			report.Groups = append(report.Groups, status.Group{ID: id.ID{i}, Online: true, Voters: len(members), VotersExpected: 2, Members: members})
		}
		text := strings.Join(strings.Fields(Overview(status.Merge([]status.Peer{{ID: report.ID}}, []status.Node{report}))), " ")
		if strings.Count(text, note) != 1 || strings.Count(text, "->") != 1 {
			t.Errorf("want %q and one remedy once, got %s", note, text)
		}
	}
}
