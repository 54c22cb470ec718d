package groups_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// Members with different settings join the same group, which uses the settings of the bootstrapping member. The other
// members report their ignored settings in their status, and once in their log.
//
// defects: 21
func TestSettingsDiffer(t *testing.T) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		first := join(t, net.Add(), key, groups.WithConsensus(groups.Consensus{MaxVoters: 3}))
		within(t, time.Minute, "the first member", first.When().Online)
		var log logBuffer
		second := join(t, net.Add(mosaik.WithLogger(log.logger())), key, groups.ExpectMembers(3), groups.MergeSurface(),
			groups.WithConsensus(groups.Consensus{ElectionTimeout: 5 * time.Second, RemoveAfter: time.Hour, MaxVoters: 7}))
		third := join(t, net.Add(), key, groups.WithConsensus(groups.Consensus{
			Heartbeat: 100 * time.Millisecond, ElectionTimeout: 200 * time.Millisecond, BootstrapDelay: time.Second,
		}))
		net.DiscoverAll(t.Context())
		gs := []*counterGroup{first, second, third}
		waitForMembership(t, gs)
		want := groups.Policy{ExpectMembers: 1, MaxVoters: 3, Merge: "repropose"}
		for i, g := range gs {
			equal(t, "id", g.ID(), first.ID())
			equal(t, "policy", g.Policy(), want)
			equal(t, "policy in the status", g.Status().Policy, want)
			if note := g.Status().Note; (note == "") != (i == 0) {
				t.Errorf("member %d notes %q", i, note)
			}
		}
		const asked = "this member was started with ExpectMembers(3), MaxVoters 7, MergeSurface, but the group uses ExpectMembers(1), MaxVoters 3, MergeRepropose"
		if note := second.Status().Note; !strings.Contains(note, asked) {
			t.Errorf("the second member notes %q", note)
		}
		if n := log.count(asked); n != 1 {
			t.Errorf("%d log lines about the settings, want 1", n)
		}
		const adjusted = "the ElectionTimeout of this member, 200ms, is too short for the leader's heartbeat interval: it uses 1s instead"
		if note := third.Status().Note; !strings.Contains(note, adjusted) {
			t.Errorf("the member with the short timeout notes %q", note)
		}
		term := first.Status().Term
		time.Sleep(time.Minute)
		equal(t, "term after a minute with a short election timeout", third.Status().Term, term)
	})
}

// Any member can change the shared settings at run time, and members that join later adopt them.
func TestConfigure(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		gs := joinAll(t, net.Net, key, groups.AvailabilityFirst(10*time.Second))
		follower := gs[(leaderOf(t, gs)+1)%3]
		within(t, time.Minute, "configure", func(ctx context.Context) error {
			return follower.Configure(ctx, groups.ConsistencyFirst(), groups.ExpectMembers(3), groups.WithConsensus(groups.Consensus{MaxVoters: 1}))
		})
		want := groups.Policy{ExpectMembers: 3, MaxVoters: 1, Merge: "repropose"}
		equal(t, "policy on the member that asked", follower.Policy(), want)
		equal(t, "its note", follower.Status().Note, "")
		net.WaitFor("one voter", func() bool {
			return gs[0].Status().Voters == 1 && gs[1].Status().Voters == 1 && gs[2].Status().Voters == 1
		})
		late := join(t, net.Add(), key)
		net.DiscoverAll(t.Context())
		within(t, time.Minute, "a late member", late.When().Online)
		equal(t, "policy on a late member", late.Policy(), want)

		for name, opts := range map[string][]groups.Option{
			"no settings":               {},
			"Consensus.ElectionTimeout": {groups.WithConsensus(groups.Consensus{ElectionTimeout: time.Minute, MaxVoters: 3})},
			"WithPreference":            {groups.ExpectMembers(2), groups.WithPreference(groups.Normal)},
			"MaxVoters -1":              {groups.WithConsensus(groups.Consensus{MaxVoters: -1})},
			"AvailabilityFirst":         {groups.AvailabilityFirst(-1)},
			"AvailabilityFirst: 1s":     {groups.AvailabilityFirst(time.Second)},
		} {
			if err := late.Configure(t.Context(), opts...); !errors.Is(err, groups.ErrNotApplied) || !strings.Contains(err.Error(), name) {
				t.Errorf("%s: %v", name, err)
			}
		}
		equal(t, "policy after rejected changes", late.Policy(), want)

		// With ConsistencyFirst, an isolated member waits for a quorum.
		lone := 0
		if gs[0].IsLeader() {
			lone = 1
		}
		net.Isolate(lone)
		time.Sleep(time.Minute)
		if gs[lone].Status().Online {
			t.Error("a member without a quorum is online")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := gs[lone].Configure(ctx, groups.ExpectMembers(1)); !errors.Is(err, groups.ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("configure without a leader: %v", err)
		}
		if err := gs[lone].Configure(t.Context(), groups.ExpectMembers(1)); !errors.Is(err, groups.ErrOffline) {
			t.Errorf("configure without a leader and a deadline: %v", err)
		}
	})
}

// A second Join on a node logs the settings that it ignores.
func TestSecondJoinWithOtherSettings(t *testing.T) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		var log logBuffer
		node, key := net.Add(mosaik.WithLogger(log.logger())), groups.RandomKey()
		join(t, node, key, groups.ExpectMembers(2), groups.WithConsensus(groups.Consensus{ElectionTimeout: 3 * time.Second}))
		const said = "keeps the settings of the first Join"
		join(t, node, key)
		join(t, node, key, groups.ExpectMembers(2), groups.WithPreference(groups.Normal), groups.WithConsensus(groups.Consensus{ElectionTimeout: 3 * time.Second}))
		// an observer's handle also works on a voter
		join(t, node, key, groups.ExpectMembers(2), groups.WithPreference(groups.Observer))
		equal(t, "lines about equal settings", log.count(said), 0)
		join(t, node, key, groups.ExpectMembers(1), groups.WithPreference(groups.Reluctant), groups.WithConsensus(groups.Consensus{ElectionTimeout: 4 * time.Second}))
		equal(t, "lines about other settings", log.count(said), 1)
		equal(t, "with all of them", log.count("Consensus.ElectionTimeout 4s, ExpectMembers(1), WithPreference"), 1)
	})
}

func TestSecondJoinOnDiskFails(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		join(t, net.Node(0), key)
		_, err := groups.Join(net.Node(0), key, newCounter, groups.WithStorage(gatedListStore{}))
		if err == nil || !strings.Contains(err.Error(), "already joined on this node in memory") {
			t.Errorf("got %v", err)
		}
	})
}
