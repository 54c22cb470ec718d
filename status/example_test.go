package status_test

import (
	"fmt"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

func ExampleMerge() {
	db1, db2 := id.PeerID{0xa1}, id.PeerID{0xb2}
	nodes := []status.Peer{
		{ID: db1, Name: "db1"},
		{ID: db2, Name: "db2", Problem: "timed out after 2s", ProblemCode: status.CodeUnreachable},
	}
	// A program gets this value from Network.Status or Network.StatusOf.
	report := status.Node{ID: db1, Name: "db1", Groups: []status.Group{{
		Name: "orders", Role: "leader", Online: true,
		Members: []status.Member{{ID: db1, Name: "db1"}, {ID: db2, Name: "db2"}},
	}}}

	for _, g := range status.Merge(nodes, []status.Node{report}).Groups {
		for i, note := range g.Notes {
			fmt.Printf("%s [%s] %s\n", g.Name, g.NoteCodes[i], note)
		}
	}
	// Output: orders [unreachable] db2 (b200000000) does not respond: timed out after 2s
}

func ExampleCode() {
	g := status.Group{Name: "orders", Code: status.CodeQuorumLost, Reason: "no quorum: 1 of 3 voters reachable, 2 needed"}

	switch g.Code {
	case "":
		fmt.Println(g.Name, "is online")
	case status.CodeElection, status.CodeCatchingUp:
		fmt.Println(g.Name, "will be back shortly")
	default: // This includes codes that later releases add.
		fmt.Println(g.Name, "needs attention:", g.Reason)
	}
	// Output: orders needs attention: no quorum: 1 of 3 voters reachable, 2 needed
}
