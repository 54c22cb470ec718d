package spantest_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/spantest"
	"github.com/mosaik-go/mosaik/testnet"
)

type blobGroup = groups.Group[[64]byte, struct{}, int64]

// joinAll joins the group "sums" on all nodes, and waits until all members vote.
func joinAll(t *testing.T, net *testnet.Sim) (all []*blobGroup) {
	t.Helper()
	key := groups.RandomKey()
	for _, node := range net.Nodes() {
		all = append(all, must(groups.Join(node, key, newBlobs, groups.WithName("sums"))))
	}
	for _, g := range all {
		net.WaitFor("all members vote", func() bool { return g.Status().Online && g.Status().Voters == len(all) })
	}
	return all
}

// A trace shows the time that a call spends reaching the leader, committing, and in the state machine.
func TestTraceOfGroup(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		for range 3 {
			net.Add(mosaik.WithTracing(spans))
		}
		net.DiscoverAll(t.Context())
		all := joinAll(t, net)
		if _, err := all[0].Execute(t.Context(), [64]byte{}); err != nil || spans.Len() > 0 {
			t.Fatalf("a call without a span: %v, and %d spans", err, spans.Len())
		}
		leader := slices.IndexFunc(all, (*blobGroup).IsLeader)
		for i, g := range all {
			ctx, end := spans.Start(t.Context(), "request")
			if _, err := g.Execute(ctx, [64]byte{}); err != nil {
				t.Fatal(err)
			}
			if _, err := g.Query(ctx, struct{}{}, groups.Strong); err != nil {
				t.Fatal(err)
			}
			end()
			n, want := 5, fmt.Sprintf(`^request
  execute sums \(\w+\), client on %d: sent to the leader; committed
    commit sums \(\w+\), server on %d: proposed; committed
    apply sums \(\w+\) on %[1]d
  query sums \(\w+\), client on %[1]d: confirmed by the leader
$`, i, leader)
			if i == leader {
				n, want = 4, fmt.Sprintf(`^request
  execute sums \(\w+\), client on %d: proposed; committed
    apply sums \(\w+\) on %[1]d
  query sums \(\w+\), client on %[1]d: confirmed by the leader
$`, i)
			}
			if got := spans.Await(t, ctx, n, net.Nodes()...); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("on %d the trace is\n%swant\n%s", i, got, want)
			}
		}
	})
}

// The trace of a call shows that it waited for a new leader.
func TestTraceWithoutLeader(t *testing.T) {
	spans := spantest.New()
	simulated(t, func(t *testing.T, net *testnet.Sim) {
		for range 3 {
			net.Add(mosaik.WithTracing(spans))
		}
		net.DiscoverAll(t.Context())
		all := joinAll(t, net)
		leader := slices.IndexFunc(all, (*blobGroup).IsLeader)
		caller := (leader + 1) % 3
		net.Isolate(leader)
		ctx, end := spans.Start(t.Context(), "request")
		if _, err := all[caller].Execute(ctx, [64]byte{}); err != nil {
			t.Fatal(err)
		}
		end()
		want := fmt.Sprintf(`  execute sums \(\w+\), client on %d: sent to the leader; (sent again|proposed); committed\n`, caller)
		if got := spans.Await(t, ctx, 3, net.Nodes()...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
	})
}
