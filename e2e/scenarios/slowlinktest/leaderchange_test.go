package slowlinktest

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// byteCounter counts the bytes of its commands.
type byteCounter struct{ bytes int }

func (*byteCounter) Signature() id.ID                            { return id.Of("byte counter") }
func (c *byteCounter) Apply(_ groups.ApplyContext, b []byte) int { c.bytes += len(b); return c.bytes }
func (c *byteCounter) Query(struct{}) int                        { return c.bytes }

// A former leader stops sending the entries that it has queued for a distant member.
func TestLeaderChangeDuringCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Patience(2*time.Minute))
		var traffic atomic.Int64
		net.Add(countTraffic(&traffic))
		net.DiscoverAll(t.Context())
		var members []*groups.Group[[]byte, struct{}, int]
		for _, node := range net.Nodes() {
			members = append(members, must(groups.Join(node, groups.KeyFrom("g"), func() *byteCounter { return new(byteCounter) }))(t))
		}
		lead := func(i int) {
			net.WaitUntil("the transfer", func() error { return members[i].LeadershipTransfer(t.Context(), net.Node(i).ID()) })
		}
		net.WaitFor("three voters", func() bool { return members[0].Status().Voters == 3 })
		lead(0)
		for i := range 2 {
			net.SetLink(i, 2, testnet.Link{Delay: 50 * time.Millisecond, Bandwidth: 125_000})
		}
		for range 3 {
			must(members[0].Execute(t.Context(), noise[:largeSize]))(t)
		}
		lead(1)
		net.WaitFor("the catch-up", func() bool {
			return must(members[2].Query(t.Context(), struct{}{}, groups.Weak))(t).Value == 3*largeSize
		})
		if copies := float64(traffic.Load()) / (3 * largeSize); copies > 1.25 {
			t.Errorf("the data was sent %.2f times", copies)
		}
	})
}
