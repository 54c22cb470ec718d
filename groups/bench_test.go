package groups_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/benchload"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// The benchmarks run three members in one process over loopback, with 64-byte commands and in-memory logs. ns/op is the
// elapsed time divided by the number of commands; the relevant metrics are commands/s, p50-us and p99-us.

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

// startBenchGroup starts a group of three members and returns them, leader first.
func startBenchGroup(b *testing.B, opts ...groups.Option) (*testnet.Net, []*sinkGroup) {
	b.Helper()
	net := testnet.Loopback(b, 3)
	net.DiscoverAll(b.Context())
	key := groups.RandomKey()
	var gs []*sinkGroup
	for i := range 3 {
		g, err := groups.Join(net.Node(i), key, newSink, opts...)
		if err != nil {
			b.Fatal(err)
		}
		gs = append(gs, g)
	}
	for _, g := range gs {
		within(b, bootstrapTimeout(), "online", g.When().Online)
	}
	for _, g := range gs {
		for g.Status().Voters != 3 {
			time.Sleep(10 * time.Millisecond)
		}
	}
	for i, g := range gs {
		if g.IsLeader() {
			gs[0], gs[i] = gs[i], gs[0]
			break
		}
	}
	return net, gs
}

var members = []string{"leader", "follower"}

// BenchmarkExecute measures 1, 16 and 256 concurrent callers on one member.
func BenchmarkExecute(b *testing.B) {
	_, gs := startBenchGroup(b)
	for i, member := range members {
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

// BenchmarkExecuteMany measures batches of 100 commands.
func BenchmarkExecuteMany(b *testing.B) {
	_, gs := startBenchGroup(b)
	batch := make([]payload, 100)
	for i, member := range members {
		for _, proposers := range []int{1, 16} {
			b.Run(fmt.Sprintf("%s/%d", member, proposers), func(b *testing.B) {
				benchload.Run(b, proposers, len(batch), func() error {
					_, err := gs[i].ExecuteMany(context.Background(), batch...)
					return err
				})
			})
		}
	}
}

// BenchmarkQuery measures strong and weak reads with 1, 16 and 256 readers.
func BenchmarkQuery(b *testing.B) {
	_, gs := startBenchGroup(b)
	if _, err := gs[0].Execute(b.Context(), payload{}); err != nil {
		b.Fatal(err)
	}
	for _, c := range []groups.Consistency{groups.Strong, groups.Weak} {
		for i, member := range members {
			for _, readers := range []int{1, 16, 256} {
				b.Run(fmt.Sprintf("%v/%s/%d", c, member, readers), func(b *testing.B) {
					benchload.Run(b, readers, 1, func() error {
						_, err := gs[i].Query(context.Background(), struct{}{}, c)
						return err
					})
				})
			}
		}
	}
}

// BenchmarkLeaseRead measures strong reads with lease reads enabled.
func BenchmarkLeaseRead(b *testing.B) {
	_, gs := startBenchGroup(b, groups.WithLeaseReads(100*time.Millisecond))
	for i, member := range members {
		for _, readers := range []int{1, 16, 256} {
			b.Run(fmt.Sprintf("%s/%d", member, readers), func(b *testing.B) {
				benchload.Run(b, readers, 1, func() error {
					_, err := gs[i].Query(context.Background(), struct{}{}, groups.Strong)
					return err
				})
			})
		}
	}
}

// BenchmarkLeaderKilled measures the failover time, from killing the leader until a survivor has executed a command.
// Each iteration uses a new group of three.
func BenchmarkLeaderKilled(b *testing.B) {
	lat := benchload.NewLatencies()
	b.StopTimer()
	for range b.N {
		net, gs := startBenchGroup(b)
		victim := net.IndexOf(leader(b, gs[1]))
		if _, err := gs[1].Execute(b.Context(), payload{}); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		started := time.Now()
		go net.Kill(victim)
		// Wait for the election, so that the old leader cannot commit the command.
		_, err := gs[1].When().LeaderChanged(b.Context())
		if err == nil {
			_, err = gs[1].Execute(b.Context(), payload{})
		}
		lat.Record(time.Since(started))
		b.StopTimer()
		if err != nil {
			b.Fatal(err)
		}
		for _, i := range net.Up() {
			net.Close(i)
		}
	}
	lat.Report(b)
}

func leader(b *testing.B, g *sinkGroup) groups.PeerID {
	l, ok := g.Leader()
	if !ok {
		b.Fatal("no leader")
	}
	return l
}
