package streams_test

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// Policy.String returns the values of the command's flag.
func TestPolicyString(t *testing.T) {
	t.Parallel()
	for p, want := range map[streams.Policy]string{
		streams.Disconnect: "disconnect", streams.DropNewest: "drop-newest", streams.DropOldest: "drop-oldest", streams.Block: "block",
		99: "unknown policy 99",
	} {
		if p.String() != want {
			t.Errorf("policy %d prints as %q, want %q", uint8(p), p, want)
		}
	}
}

// Consumers on one node have distinct channel numbers, and both ends report the same number.
func TestChannelNumbers(t *testing.T) {
	simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
		for _, node := range []int{0, 1} { // a local and a remote consumer
			name := streams.Named(string(rune('a' + node)))
			p := produce[int](t, net.Node(0), name)
			one, two := consume[int](t, net.Node(node), name), consume[int](t, net.Node(node), name)
			within(t, 3*time.Second, "both", subscribed(p.When(), streams.AtLeast(2)))
			within(t, 3*time.Second, "one", subscribed(one.When()))
			within(t, 3*time.Second, "two", subscribed(two.When()))
			numbers := func(all ...streams.Channel) (out []uint32) {
				for _, c := range all {
					out = append(out, c.Number())
					if text := fmt.Sprintf(" (%d), ", c.Number()); !strings.Contains(c.String(), text) {
						t.Errorf("%v does not show %q", c, text)
					}
				}
				slices.Sort(out)
				return out
			}
			at := numbers(p.Consumers()...)
			if len(at) != 2 || at[0] == at[1] {
				t.Errorf("node %d: channels %v", node, at)
			}
			if other := numbers(append(one.Producers(), two.Producers()...)...); !slices.Equal(at, other) {
				t.Errorf("node %d: channels %v, at the other end %v", node, at, other)
			}
		}
	})
}

// A local or remote consumer is notified of dropped items once it has consumed the preceding items, even if no item
// follows. The gap is not reported again after a reconnect.
func TestTrailingGapIsReported(t *testing.T) {
	for name, at := range placements {
		t.Run(name, func(t *testing.T) {
			simulate(t, nodes(2), func(t *testing.T, net *testnet.Sim) {
				p := produce[int](t, net.Node(0), streams.OnLag(streams.DropNewest), streams.BufferSize(4))
				var gaps []streams.Gap
				var away atomic.Bool
				c := consume[int](t, net.Node(at), streams.OnGap(func(g streams.Gap) { gaps = append(gaps, g) }),
					streams.Require(func(discovery.PeerInfo) bool { return !away.Load() }))
				for i := range 20 {
					send(t, p, i)
					time.Sleep(10 * time.Millisecond)
				}
				expect(t, c, 0, 1, 2, 3, 4, 5, 6, 7) // window and queue
				time.Sleep(time.Second)
				expectNothing(t, c)
				want := streams.Gap{Producer: net.Node(0).ID(), Lost: 12, Exact: true, Cause: streams.Lagged}
				if len(gaps) != 1 || gaps[0] != want {
					t.Errorf("gaps %+v, want %+v", gaps, want)
				}
				if s := channel(t, c.Producers(), net.Node(0).ID()).Stats(); s.Items != 8 || s.Dropped != 12 {
					t.Errorf("the consumer's channel: %v", s)
				}
				away.Store(true)
				within(t, 5*time.Second, "unsubscribed", c.When().Unsubscribed)
				within(t, 5*time.Second, "offline", p.When().Offline)
				away.Store(false)
				send(t, p, 20)
				expect(t, c, 20)
				if len(gaps) != 1 {
					t.Errorf("gaps %+v after the consumer reconnected", gaps)
				}
			})
		})
	}
}

// Gap.String shows whether the count is exact, and the cause.
func TestGapString(t *testing.T) {
	t.Parallel()
	for want, g := range map[string]streams.Gap{
		"missing 3 items of ":          {Lost: 3, Exact: true, Cause: streams.Lagged},
		"missing at most 3 items of ":  {Lost: 3, Cause: streams.Away},
		"missing at least 3 items of ": {Lost: 3, Cause: streams.ProducerRestarted},
		"missing 1 item of ":           {Lost: 1, Exact: true, Cause: streams.Undecodable},
	} {
		if text := g.String(); !strings.HasPrefix(text, want) || !strings.HasSuffix(text, g.Cause.String()) || strings.Contains(text, "unknown") {
			t.Errorf("%+v prints as %q, want the prefix %q and the cause", g, text, want)
		}
	}
}
