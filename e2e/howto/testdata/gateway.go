package machine

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// scenario submits deposits from a gateway while responses are lost and a member crashes. Each deposit must be applied once.
func scenario(t *testing.T) {
	const gateway, deposits = 3, 12
	net := testnet.Simulated(t, 4, testnet.Links(testnet.Link{Delay: 5 * time.Millisecond}))
	net.DiscoverAll(t.Context())
	var members []*groups.Group[deposit, string, receipt]
	for _, node := range net.Nodes()[:gateway] {
		g := must(groups.Join(node, groups.KeyFrom("account"), newAccount, groups.ExpectMembers(3)))
		must(serve(node, g))
		members = append(members, g)
	}
	net.WaitFor("three voters", func() bool { return members[0].Status().Voters == 3 })
	caller := must(functions.NewCaller[deposit, receipt](net.Node(gateway), "deposit"))
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()

	for n := uint64(1); n <= deposits; n++ {
		switch n {
		case 4:
			for member := range members {
				net.CutOneWay(member, gateway)
			}
			time.AfterFunc(time.Minute, net.Heal)
		case 8:
			time.AfterFunc(7*time.Millisecond, func() { net.Kill(0) }) // during the call
		}
		if got, want := must(submit(ctx, caller, deposit{"web", n, 10})), (receipt{n, 10 * int64(n)}); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	res := must(members[1].Query(ctx, "web", groups.Strong))
	if res.Index <= deposits {
		t.Errorf("the log has %d commands, so no deposit was repeated", res.Index)
	}
	for _, n := range []uint64{0, deposits + 2} {
		if got, err := submit(ctx, caller, deposit{"web", n, 10}); err == nil || ctx.Err() != nil {
			t.Errorf("the number %d returns %v, %v", n, got, err)
		}
	}
	// A gateway that has restarted reads its input again.
	if got, want := must(submit(ctx, caller, deposit{"web", 1, 10})), (receipt{deposits, 10 * deposits}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
