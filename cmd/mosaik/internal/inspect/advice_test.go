package inspect

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestNoRecoveryAdviceWhileOnline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		for _, n := range net.Nodes() {
			if _, err := collections.NewKeyedLock(n, "k", collections.ExpectMembers(3)); err != nil {
				t.Fatal(err)
			}
		}
		group := func(i int) status.Group { return net.Node(i).Status().Groups[0] }
		net.WaitFor("three voters", func() bool { return group(0).Voters == 3 })
		net.Isolate(0)
		net.WaitFor("the partition", func() bool { return group(0).Code == status.CodeQuorumLost && group(1).Online })
		reports := []status.Node{net.Node(0).Status(), net.Node(1).Status(), net.Node(2).Status()}
		if text := Overview(status.Merge(nil, reports)); strings.Contains(strings.ToLower(text), "recover") {
			t.Errorf("the overview of an online group suggests a recovery:\n%s", text)
		}
		if text := Overview(status.Merge(nil, reports[:1])); !strings.Contains(text, "recover") {
			t.Errorf("the overview of an offline group suggests no recovery:\n%s", text)
		}
	})
}

func TestOverviewNamesLagOnce(t *testing.T) {
	t.Parallel()
	const cause = "its disk takes up to 2s to sync a write"
	n := status.Node{ID: id.PeerID{1}, Name: "db1", Notes: []string{cause}, NoteCodes: []status.Code{status.CodeDiskSlow}}
	for i := range byte(3) {
		n.Groups = append(n.Groups, status.Group{
			ID: id.ID{i}, Online: true, Role: "leader", Notes: []string{"behind, because " + cause}, NoteCodes: []status.Code{status.CodeMemberLagging},
		})
	}
	text := strings.Join(strings.Fields(Overview(status.Merge([]status.Peer{{ID: n.ID, Name: n.Name}}, []status.Node{n}))), " ")
	if strings.Count(text, cause) != 1 || !strings.Contains(text, n.Label()+": in group") || !strings.Contains(text, "2 other groups") {
		t.Errorf("the overview does not name the node and the cause once: %s", text)
	}
}
