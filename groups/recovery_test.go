package groups_test

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// One of two in-memory members is killed and restarted. The group recovers automatically with all acknowledged
// commands, and the survivor keeps its state machine.
//
// defects: 9
func TestOneOfTwoRestarts(t *testing.T) {
	t.Parallel()
	for _, leader := range []bool{false, true} {
		name := "follower"
		if leader {
			name = "leader"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			vtime.Run(t, func(t *testing.T) {
				key := groups.RandomKey()
				net, gs := startGroupWithKey(t, 2, key, longCallTimeout)
				waitForMembership(t, gs)
				for i := range 10 {
					execute(t, gs[i%2], 1)
				}
				victim := 0
				if gs[0].IsLeader() != leader {
					victim = 1
				}
				stays := gs[1-victim]
				before := stays.Status()
				events := stays.Events(t.Context())
				net.Kill(victim)
				started := time.Now()
				net.Restart(victim)
				connectAll(t, net)
				back := join(t, net.Node(victim), key, longCallTimeout)
				res := must(t, longTimeout, "execute on the survivor", func(ctx context.Context) (groups.Result[int64], error) {
					return stays.Execute(ctx, 1)
				})
				t.Logf("recovered after %v", time.Since(started))
				equal(t, "sum", res.Value, 11)
				equal(t, "index", res.Index, 11)
				within(t, longTimeout, "online", back.When().Online)
				waitForIndex(t, back, 11)
				equal(t, "sum on the restarted member", query(t, back, groups.Strong).Value, 11)
				st := stays.Status()
				if st.History == before.History || len(st.Lineage) != 1 || st.Lineage[0].History != before.History ||
					st.Lineage[0].How != groups.ForkedByProof || st.Lineage[0].Lossy || st.Lineage[0].Commands < 10 {
					t.Errorf("lineage %+v after %s", st.Lineage, before.History)
				}
				for ev := range events {
					if ev.Kind == groups.StateReset {
						t.Error("the survivor was reset")
					}
					if ev.Kind == groups.Forked {
						equal(t, "forked from", ev.From, before.History)
						equal(t, "lost", len(ev.Lost), 1)
						break
					}
				}
			})
		})
	}
}

// The group waits for voters that are merely unreachable. The status lists them, and Recover continues without them.
//
// defects: 1
func TestRecover(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey())
		for range 5 {
			if _, err := gs[0].Execute(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
		}
		plan, err := gs[0].RecoveryPlan(t.Context())
		if err != nil || plan.Needed || len(plan.Survivors) != 3 {
			t.Fatalf("plan of a healthy group: %v, %v", plan, err)
		}
		if err := gs[0].Recover(t.Context(), plan); err == nil {
			t.Fatal("a healthy group was recovered")
		}
		events := gs[0].Events(t.Context())
		net.PowerOff(1)
		net.PowerOff(2)
		within(t, time.Minute, "offline", gs[0].When().Offline)
		time.Sleep(time.Minute)
		st := gs[0].Status()
		if st.Online || len(st.Missing) != 2 || !contains(st.Reason, "missing") || st.Missing[0].Seen.IsZero() {
			t.Fatalf("a group without a quorum: %v, missing %+v", st, st.Missing)
		}
		for ev := range events {
			if ev.Kind == groups.QuorumLost {
				equal(t, "lost", len(ev.Lost), 2)
				break
			}
		}
		equal(t, "weak read", gs[0].Committed(), 5)
		if plan, err = gs[0].RecoveryPlan(t.Context()); err != nil {
			t.Fatal(err)
		}
		if !plan.Needed || plan.Lossless || len(plan.Survivors) != 1 || len(plan.Missing) != 2 || plan.Founder != net.Node(0).ID() {
			t.Fatalf("%+v", plan)
		}
		t.Log(plan)
		if err := gs[0].Recover(t.Context(), plan); err != nil {
			t.Fatal(err)
		}
		within(t, 10*time.Second, "online", gs[0].When().Online)
		res, err := gs[0].Execute(t.Context(), 1)
		if err != nil || res.Value != 6 || res.Index != 6 {
			t.Fatalf("%+v, %v", res, err)
		}
		st = gs[0].Status()
		if len(st.Lineage) != 1 || st.Lineage[0].How != groups.ForkedByOrder || !st.Lineage[0].Lossy {
			t.Errorf("lineage %+v", st.Lineage)
		}
		if err := gs[0].Recover(t.Context(), plan); err == nil {
			t.Error("Recover accepted the same plan twice")
		}
	})
}

// With AvailabilityFirst, both sides of a partition accept commands, and the merged history has the commands of both.
func TestAvailabilityFirst(t *testing.T) {
	simulated(t, 4, func(t *testing.T, net *testnet.Sim) {
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.AvailabilityFirst(10*time.Second))
		want := int64(0)
		for i, g := range gs {
			want += int64(i)
			if _, err := g.Execute(t.Context(), int64(i)); err != nil {
				t.Fatal(err)
			}
		}
		net.Partition([]int{0, 1}, []int{2, 3})
		time.Sleep(40 * time.Second)
		for i, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
			want += int64(100 * (i + 1))
			if _, err := g.Execute(t.Context(), int64(100*(i+1))); err != nil {
				t.Fatal(err)
			}
		}
		net.Heal()
		net.WaitFor("one history again", func() bool {
			for _, g := range gs {
				if st := g.Status(); !st.Online || len(st.Members) != 4 || st.History != gs[0].Status().History {
					return false
				}
			}
			return true
		})
		for _, g := range gs {
			res, err := g.Query(t.Context(), struct{}{}, groups.Strong)
			if err != nil || res.Value != want || res.Index != 8 {
				t.Errorf("%+v, %v, want %d at 8", res, err, want)
			}
		}
	})
}

// An observer that is the only survivor preserves the state, and gives up its vote and leadership once a voter returns.
func TestSurvivingObserverPreservesState(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		net := vtime.Net(t, 2)
		connectAll(t, net)
		key := groups.RandomKey()
		observer := join(t, net.Node(0), key, groups.WithPreference(groups.Observer), fastConsensus)
		voter := join(t, net.Node(1), key, fastConsensus)
		within(t, bootstrapTimeout(), "online", observer.When().Online)
		within(t, bootstrapTimeout(), "online", voter.When().Online)
		for range 5 {
			execute(t, voter, 1)
		}
		waitForIndex(t, observer, 5)
		net.Kill(1)
		net.Restart(1)
		connectAll(t, net)
		back := join(t, net.Node(1), key, fastConsensus)
		net.WaitFor("the restarted member leads the recovered history", func() bool {
			st := back.Status() // with this short bootstrap delay, it may briefly have its own history
			return st.Role == groups.Leader && st.History == observer.Status().History && len(st.Members) == 2
		})
		equal(t, "sum", execute(t, back, 1).Value, 6)
		net.WaitFor("the observer does not vote", func() bool { return back.Status().Voters == 1 })
		lineage := back.Status().Lineage
		if last := lineage[len(lineage)-1]; last.How != groups.ForkedByProof || !last.Lossy {
			t.Errorf("lineage %+v, want a lossy fork by proof, because the only voter was lost", lineage)
		}
	})
}

// A member is isolated and forks. If it then reaches only a follower of the idle majority, that follower keeps serving.
func TestForkDoesNotSuspendHealthyFollower(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.AvailabilityFirst(10*time.Second))
		leader := leaderOf(t, gs)
		follower, isolated := (leader+1)%3, (leader+2)%3
		net.Cut(isolated, leader)
		net.Cut(isolated, follower)
		time.Sleep(30 * time.Second)
		execute(t, gs[isolated], 1)
		net.Mend(isolated, follower)
		time.Sleep(time.Minute)
		query(t, gs[follower], groups.Strong)
	})
}

// An operator recovers an isolated member. If it then reaches only a follower of the idle majority, that follower keeps serving.
func TestRecoveryDoesNotSuspendHealthyFollower(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey())
		waitForMembership(t, gs)
		leader := leaderOf(t, gs)
		follower, isolated := (leader+1)%3, (leader+2)%3
		net.Cut(isolated, leader)
		net.Cut(isolated, follower)
		time.Sleep(30 * time.Second)
		plan := must(t, longTimeout, "plan", gs[isolated].RecoveryPlan)
		within(t, longTimeout, "recover", func(ctx context.Context) error { return gs[isolated].Recover(ctx, plan) })
		execute(t, gs[isolated], 1)
		net.Mend(isolated, follower)
		time.Sleep(time.Minute)
		query(t, gs[follower], groups.Strong)
	})
}
