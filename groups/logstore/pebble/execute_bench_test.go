package pebble_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/benchload"
	"github.com/mosaik-go/mosaik/id"
)

// payload is a command of 64 bytes.
type payload [64]byte

// sink counts commands.
type sink struct{ n uint64 }

func newSink() *sink { return new(sink) }

func (*sink) Signature() id.ID { return id.Of("groups bench sink v1") }

func (s *sink) Apply(groups.ApplyContext, payload) uint64 {
	s.n++
	return s.n
}

func (s *sink) Query(struct{}) uint64 { return s.n }

type sinkGroup = groups.Group[payload, struct{}, uint64]

// durableSinks returns the three members of a group with logs on disk, with the leader first. All stores share one
// disk, so each command causes three syncs on it.
func durableSinks(b *testing.B) []*sinkGroup {
	b.Helper()
	net, key := nodesOnDisk(b, 3), groups.RandomKey()
	var gs []*sinkGroup
	for i := range 3 {
		g, err := groups.Join(net.Node(i), key, newSink)
		if err != nil {
			b.Fatal(err)
		}
		gs = append(gs, g)
	}
	for _, g := range gs {
		net.WaitFor("all members vote", func() bool { return g.Status().Online && g.Status().Voters == 3 })
	}
	for i, g := range gs {
		if g.IsLeader() {
			gs[0], gs[i] = gs[i], gs[0]
			break
		}
	}
	return gs
}

// BenchmarkDurableExecute is BenchmarkExecute with logs on disk, synced before anything is acknowledged.
func BenchmarkDurableExecute(b *testing.B) {
	gs := durableSinks(b)
	for i, member := range []string{"leader", "follower"} {
		for _, proposers := range []int{1, 16, 256} {
			b.Run(fmt.Sprintf("%s/%d", member, proposers), func(b *testing.B) {
				benchload.Run(b, proposers, 1, func() error {
					_, err := gs[i].Execute(context.Background(), payload{})
					return err
				})
			})
		}
	}
}

// BenchmarkDurableExecuteMany executes batches of 100 commands.
func BenchmarkDurableExecuteMany(b *testing.B) {
	gs := durableSinks(b)
	batch := make([]payload, 100)
	for _, proposers := range []int{1, 16} {
		b.Run(fmt.Sprint("leader/", proposers), func(b *testing.B) {
			benchload.Run(b, proposers, len(batch), func() error {
				_, err := gs[0].ExecuteMany(context.Background(), batch...)
				return err
			})
		})
	}
}
