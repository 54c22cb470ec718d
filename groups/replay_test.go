package groups_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// slowCallCounter is a callCounter with a slow Apply.
type slowCallCounter struct {
	callCounter
	delay time.Duration
}

func (*slowCallCounter) Signature() id.ID { return (*callCounter)(nil).Signature() }

func (s *slowCallCounter) Apply(c groups.ApplyContext, b []byte) int {
	time.Sleep(s.delay)
	return s.callCounter.Apply(c, b)
}

// Two of three durable members restart and replay their logs slowly. They form a quorum and keep their logs, although
// neither reaches the entry that added it to the group for a long time.
func TestSlowReplayKeepsLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		for range 3 {
			net.Add(mosaik.WithStorage(newFakeDisk()))
		}
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var delay time.Duration
		start := func(i int) *groups.Group[[]byte, struct{}, int] {
			g, err := groups.Join(net.Node(i), key, func() *slowCallCounter { return &slowCallCounter{delay: delay} })
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		const commands = 60 // more bytes than one apply batch holds
		first := start(0)
		within(t, time.Minute, "online", first.When().Online)
		for range commands {
			must(t, time.Minute, "execute", func(ctx context.Context) (groups.Result[int], error) {
				return first.Execute(ctx, make([]byte, 100_000))
			})
		}
		start(1)
		start(2)
		net.WaitFor("all vote", func() bool { return first.Status().Voters == 3 })
		time.Sleep(5 * time.Second)
		for i := range 3 {
			net.Kill(i)
		}
		delay = 500 * time.Millisecond
		for i := 1; i < 3; i++ {
			net.Restart(i)
		}
		g := start(1)
		start(2)
		within(t, 5*time.Minute, "online again", g.When().Online)
		res := must(t, time.Minute, "strong read", func(ctx context.Context) (groups.Result[int], error) {
			return g.Query(ctx, struct{}{}, groups.Strong)
		})
		equal(t, "commands", res.Value, commands)
	})
}
