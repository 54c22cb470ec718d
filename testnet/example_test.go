package testnet_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// Counter is the state machine under test.
type Counter struct{ sum int }

func NewCounter() *Counter                                     { return new(Counter) }
func (*Counter) Signature() id.ID                              { return id.Of("example counter v1") }
func (c *Counter) Apply(_ groups.ApplyContext, amount int) int { c.sum += amount; return c.sum }
func (c *Counter) Query(struct{}) int                          { return c.sum }

// counterSurvivesPartition is a test. In your package, its name would start with Test.
func counterSurvivesPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // virtual time: seconds pass in milliseconds
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var members []*groups.Group[int, struct{}, int]
		for _, node := range net.Nodes() {
			g, err := groups.Join(node, key, NewCounter, groups.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
			members = append(members, g)
		}
		if _, err := members[0].Execute(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for _, m := range members {
			net.WaitFor("all members are voters", func() bool { return m.Status().Voters == 3 })
		}

		net.Partition([]int{0}) // separates node 0 from the other two
		if _, err := members[1].Execute(t.Context(), 2); err != nil {
			t.Error("the quorum rejected a command:", err)
		}
		net.Heal()
		net.WaitFor("node 0 catches up", func() bool { return members[0].Committed() == 2 })
	})
}

// This example tests a state machine during a network partition.
func ExampleSimulated() {
	var t *testing.T // go test passes it to the test function
	counterSurvivesPartition(t)
}

// A schedule lists faults for Sim.Play. Faults of different categories may overlap.
func ExampleSchedule() {
	schedule := testnet.Schedule{
		{At: 5 * time.Second, For: 20 * time.Second, Kind: testnet.Split, Nodes: []int{0, 1}},
		{At: 10 * time.Second, For: 5 * time.Second, Kind: testnet.Freeze, Nodes: []int{2}},
	}
	fmt.Print(schedule)
	// Output:
	// at 5s for 20s: split [0 1]
	// at 10s for 5s: freeze [2]
}
