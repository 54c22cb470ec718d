package groups_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// Stock is a state machine that tracks the quantity of each item.
type Stock struct{ quantities map[string]int }

// Move is the command of Stock. It adds to an item's quantity, or subtracts from it if Quantity is negative.
type Move struct {
	Item     string
	Quantity int
}

// Moved is the result of a Move: whether there was enough stock, and the remaining quantity.
type Moved struct {
	OK   bool
	Left int
}

func NewStock() *Stock { return &Stock{quantities: make(map[string]int)} }

func (*Stock) Signature() id.ID { return id.Of("example stock v1") }

func (s *Stock) Apply(_ groups.ApplyContext, m Move) Moved {
	left := s.quantities[m.Item] + m.Quantity
	if left < 0 {
		return Moved{OK: false, Left: s.quantities[m.Item]} // report bad input in the result; never panic
	}
	s.quantities[m.Item] = left
	return Moved{OK: true, Left: left}
}

func (s *Stock) Query(item string) Moved { return Moved{OK: true, Left: s.quantities[item]} }

// A single node bootstraps a group, executes commands and runs a query. The program is the same with more nodes.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	net, err := mosaik.New(ctx, "groups-example", mosaik.WithoutRegistry())
	if err != nil {
		log.Fatal(err)
	}
	defer net.Close()

	group, err := groups.Join(net, groups.RandomKey(), NewStock,
		groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond}))
	if err != nil {
		log.Fatal(err)
	}
	defer group.Close()

	for _, m := range []Move{{"apples", 5}, {"apples", -3}, {"apples", -3}} {
		res, err := group.Execute(ctx, m)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d: %+d apples: %v, %d left\n", res.Index, m.Quantity, res.Value.OK, res.Value.Left)
	}
	now, err := group.Query(ctx, "apples", groups.Strong)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("after %d commands there are %d apples\n", now.Index, now.Value.Left)
	// Output:
	// 1: +5 apples: true, 5 left
	// 2: -3 apples: true, 2 left
	// 3: -3 apples: false, 2 left
	// after 3 commands there are 2 apples
}
