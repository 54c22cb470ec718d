package daemon

import (
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/testnet"
)

// A restarted node is ready only once it votes in the collections that were created in its absence.
func TestReadyWaitsForVotesInNewCollections(t *testing.T) {
	withLostService(t, func(t *testing.T, s *lostService) {
		nodes := make(map[int]*daemon)
		for i := 1; i <= 3; i++ {
			store := must(pebble.Open(t.TempDir()))(t)
			s.stores = append(s.stores, store)
			nodes[i] = must(s.start(s.Add(mosaik.WithStorage(store)), 3, Config{Collections: stockFlag}))(t)
		}
		for _, i := range []int{2, 3} {
			must(0, s.Node(1).Discovery().Dial(t.Context(), s.Node(i).Addr()))(t)
		}
		create := func(name string) {
			must(s.meta(s.Node(2)).Create(t.Context(), metastore.Key{Kind: "map", Name: name}, metastore.Config{}))(t)
			s.want(nodes[2], 200, "PUT maps/"+name+"?key=k")
		}
		create("old")
		time.Sleep(5 * time.Second)
		s.Close(1)
		var writes []string
		for i := range 3 {
			create(fmt.Sprint("m", i))
			writes = append(writes, fmt.Sprint("PUT maps/m", i, "?key=k"))
		}

		s.SetLinks(testnet.Link{Delay: 30 * time.Millisecond}) // so that a promotion takes time
		nodes[1] = must(s.start(s.Restart(1), 3, Config{Collections: stockFlag}))(t)
		for deadline := time.Now().Add(20 * time.Second); nodes[1].checkReady(t.Context()) != nil; time.Sleep(5 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal(nodes[1].checkReady(t.Context()))
			}
		}
		s.Kill(2)
		s.want(nodes[3], 200, writes...)
	})
}
