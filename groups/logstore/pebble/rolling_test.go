package pebble_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// waitReady returns in the first millisecond in which node i is ready.
func (cl *cluster) waitReady(i int) {
	cl.t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !cl.groups[i].Status().Ready; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			cl.t.Fatalf("node %d is not ready: %v", i, cl.groups[i].Status())
		}
	}
}

// wantQuorum checks that a write on node i needs no more than an election.
func (cl *cluster) wantQuorum(i int) {
	cl.t.Helper()
	ctx, cancel := context.WithTimeout(cl.t.Context(), 8*time.Second)
	defer cancel()
	if _, err := cl.groups[i].Execute(ctx, "line"); err != nil {
		cl.t.Fatalf("write on node %d: %v", i, err)
	}
}

// A member on disk that missed the bootstrap is not ready until the group can do without another member.
func TestLateMemberIsReadyOnlyWithVote(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newSeparateNodes(t, 3)
		cl.connect(0, 1)
		cl.connect(0, 2)
		cl.join(0)
		cl.join(1)
		cl.write(0, "one")
		cl.waitVoters(0, 2)
		cl.join(2)
		cl.waitReady(2)
		cl.net.Kill(1)
		cl.wantQuorum(2)
	})
}

// After five members have been scaled down to the expected three, a rolling restart keeps the quorum.
func TestSurplusVotersGiveUpTheirVotes(t *testing.T) {
	for _, together := range []bool{false, true} {
		t.Run(fmt.Sprint("together=", together), func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				cl := newCluster(t, 5, groups.ExpectMembers(3))
				cl.waitVoters(0, 5)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := cl.groups[0].LeadershipTransfer(ctx, cl.net.Node(4).ID()); err != nil {
					t.Fatal(err)
				}
				start := time.Now()
				var stops sync.WaitGroup
				for _, i := range []int{4, 3} {
					stops.Go(func() { cl.groups[i].Close() })
					if !together {
						stops.Wait()
					}
				}
				stops.Wait()
				if took := time.Since(start); took > 2*time.Second {
					t.Errorf("the stops took %v", took)
				}
				for i := range 3 {
					cl.net.Close(i)
					cl.wantQuorum((i + 1) % 3)
					cl.restart(i)
					cl.waitReady(i)
				}
				cl.join(3)
				cl.join(4)
				cl.waitVoters(0, 5)
			})
		})
	}
}

// The expected members keep their votes, and so do the first three, so that any of them can complete a quorum after a restart.
func TestExpectedVotersKeepTheirVotes(t *testing.T) {
	for members, expect := range map[int]int{5: 5, 3: 2} {
		t.Run(fmt.Sprint(members, " members"), func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				cl := newCluster(t, members, groups.ExpectMembers(expect))
				cl.waitVoters(0, members)
				cl.net.Close(1)
				time.Sleep(30 * time.Second)
				if s := cl.groups[0].Status(); s.Voters != members || !s.Ready {
					t.Errorf("the status is %v, want a ready member and %d voters", s, members)
				}
			})
		})
	}
}
