package streams_test

import (
	"encoding/json"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// spread has a decoder that leaves the omitted fields of its target unchanged.
type spread struct {
	Bid    int64 `json:"bid,omitempty"`
	Ask    int64 `json:"ask,omitempty"`
	Halted bool  `json:"halted,omitempty"`
}

func init() { codec.Register[spread]("json", json.Marshal, json.Unmarshal) }

// A consumer receives each item as it was sent, whatever preceded it. The item type has no string or pointer.
func TestItemHasNoFieldsOfPreviousItem(t *testing.T) {
	type item struct {
		Latest spread
		Past   [2]spread
	}
	random := rand.New(rand.NewPCG(tier.Seed(), 0))
	draw := func() spread { return spread{random.Int64N(2), random.Int64N(2), random.IntN(2) == 0} }
	items := []item{{Latest: spread{99, 101, true}}, {Latest: spread{Bid: 98}}, {}}
	for range 50 {
		items = append(items, item{draw(), [2]spread{draw(), draw()}})
	}
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		consumers := []*streams.Consumer[item]{
			consume[item](t, net.Node(0)), consume[item](t, net.Node(1)), consume[item](t, net.Node(1), streams.ReuseMemory()),
		}
		p := produce[item](t, net.Node(0))
		for _, c := range consumers {
			within(t, time.Minute, "the subscription", subscribed(c.When()))
		}
		send(t, p, items...)
		for _, c := range consumers {
			expect(t, c, items...)
		}
	})
}
