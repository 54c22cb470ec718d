package collections_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// separateMembers puts 800 ms and 1 Mbit/s between the first three nodes.
func separateMembers(net *testnet.Sim) {
	for i := range 3 {
		net.SetLink(i, (i+1)%3, testnet.Link{Delay: 400 * time.Millisecond, Bandwidth: 125_000})
	}
	time.Sleep(15 * time.Second) // the nodes measure the round trip
}

func TestFirstLeaseAllowsForDistantQuorum(t *testing.T) {
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		members := openMembers(t, net, collections.NewLock)
		separateMembers(net)
		for i, l := range members {
			lease := mustAcquire(t, l)
			select {
			case <-lease.Done():
				t.Fatalf("node %d lost the lock", i)
			case <-time.After(15 * time.Second):
			}
			mustRelease(t, lease)
		}
	})
}

// The completion takes longer than the timeouts for settling a job and for a stalled member.
func TestLargeCompletionCrossesSlowLink(t *testing.T) {
	for name, slowDown := range map[string]func(*testnet.Sim){
		"distant quorum": separateMembers,
		"distant client": func(net *testnet.Sim) {
			for i := range 3 {
				net.SetLink(i, 3, testnet.Link{Delay: 50 * time.Millisecond, Bandwidth: 125_000})
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSim(t, 4, func(t *testing.T, net *testnet.Sim) {
				openMembers(t, net, collections.NewPriorityQueue[int, string, int])
				slowDown(net)
				ctx, c := t.Context(), must(collections.NewPriorityQueueClient[int, string, int](net.Node(3), "m"))
				defer c.Close()
				must(c.Enqueue(ctx, intSpec{Key: "first"}))
				job, member := must(c.Take(ctx, time.Minute)), memberOf(net, c)
				var next []intSpec
				for i := range 100 {
					next = append(next, intSpec{Key: strings.Repeat("k", 8000+i)})
				}
				checkNoError(t, job.DoneAndEnqueue(ctx, next...))
				if memberOf(net, c) != member {
					t.Error("the client has switched to another member")
				}
			})
		})
	}
}
