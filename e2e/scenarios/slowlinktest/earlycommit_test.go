package slowlinktest

import (
	"iter"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/slowdisk"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

// The voters have disks and are at three sites. The edge node is a client at the follower's site, and never has the option.
func TestRoundTripsOfEarlyCommit(t *testing.T) {
	const (
		rtt              = 80 * time.Millisecond
		leader, follower = 0, 1
	)
	for name, c := range map[string]struct {
		hasOption    [voters]bool
		write, event float64 // in round trips
	}{
		"default":     {write: 2, event: 1.5},
		"leader only": {hasOption: [voters]bool{leader: true}, write: 2, event: 1.5},
		"all voters":  {hasOption: [voters]bool{true, true, true}, write: 1, event: 0.5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				l := &lab{Sim: testnet.Simulated(t, 0, testnet.Links(testnet.Link{Delay: rtt / 2})), leader: leader, t: t}
				for i := range voters + 1 {
					l.Add(mosaik.WithTags(nodeTag(i)))
				}
				l.SetLink(follower, edge, testnet.Link{Delay: 100 * time.Microsecond})
				l.DiscoverAll(ctx)
				var maps [voters]*collections.Map[int, []byte]
				for i := range voters {
					opts := append(l.options(), collections.WithStorage(slowdisk.New()))
					if c.hasOption[i] {
						opts = append(opts, collections.WithEarlyCommit())
					}
					maps[i] = must(collections.NewMap[int, []byte](l.Node(i), "m", opts...))(t)
					must(jobs.Open[int](l.Node(i), "q", opts...))(t)
				}
				l.awaitLeader()
				client := must(collections.NewMapClient[int, []byte](l.Node(edge), "m"))(t)
				queue := must(jobs.Connect[int](l.Node(edge), "q"))(t)

				check := func(what string, want float64, op func(key int)) {
					t.Helper()
					op(1) // The first call may connect or declare types.
					time.Sleep(4 * rtt)
					start := time.Now()
					op(2)
					if got := time.Since(start).Seconds() / rtt.Seconds(); math.Abs(got-want) > 0.1 {
						t.Errorf("%s took %.2f round trips, want %v", what, got, want)
					}
				}
				check("a write on the follower", c.write, func(key int) { must(maps[follower].Put(ctx, key, nil))(t) })
				check("a write of the client", c.write, func(key int) { must(client.Put(ctx, key, nil))(t) })
				check("enqueuing a job", c.write, func(key int) { must(queue.Enqueue(ctx, key))(t) })

				next, stop := iter.Pull(maps[follower].Watch(ctx, maps[follower].Version()))
				defer stop()
				check("an event on the follower", c.event, func(key int) {
					go maps[leader].Put(ctx, -key, nil) // The event confirms the write.
					if change, _ := next(); change.Key != -key {
						t.Fatalf("got the event %+v, want key %d", change, -key)
					}
				})

				must(client.Put(ctx, 3, nil))(t)
				err := maps[leader].Strong(ctx)
				if _, found := maps[leader].Get(3); !found || err != nil {
					t.Errorf("a strong read on the leader missed a completed write: %v", err)
				}
			})
		})
	}
}
