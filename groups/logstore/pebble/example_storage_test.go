package pebble_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
)

// Stock is a state machine that counts apples.
type Stock struct{ apples int }

func NewStock() *Stock { return new(Stock) }

func (*Stock) Signature() id.ID                         { return id.Of("example stock v1") }
func (s *Stock) Apply(_ groups.ApplyContext, n int) int { s.apples += n; return s.apples }
func (s *Stock) Query(struct{}) int                     { return s.apples }

// A node that keeps its key and its log on disk restarts as the same member, with every acknowledged command.
func ExampleOpen_restart() {
	dir, err := os.MkdirTemp("", "warehouse-") // usually a fixed directory, such as /var/lib/warehouse
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	run := func(n int) {
		ctx := context.Background()
		store, err := pebble.Open(filepath.Join(dir, "store"))
		if err != nil {
			log.Fatal(err)
		}
		defer store.Close() // after the network is closed
		net, err := mosaik.New(ctx, "warehouse", mosaik.WithKeyFile(filepath.Join(dir, "node.key")), mosaik.WithoutRegistry())
		if err != nil {
			log.Fatal(err)
		}
		defer net.Close()

		// No other member will join.
		alone := groups.WithConsensus(groups.Consensus{BootstrapDelay: 100 * time.Millisecond})
		group, err := groups.Join(net, groups.KeyFrom("stock keepers"), NewStock,
			groups.WithStorage(store), groups.ExpectMembers(1), alone)
		if err != nil {
			log.Fatal(err)
		}
		res, err := group.Execute(ctx, n)
		fmt.Println(res.Value, "apples", err)
	}
	run(5)
	run(-2) // the second start of the program
	// Output:
	// 5 apples <nil>
	// 3 apples <nil>
}
