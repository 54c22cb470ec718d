package core

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A silent leader is replaced after about a second on a fast link, and later if the link is slow or the leader was late
// before.
func TestSilentLeader(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, x := range []struct {
		name               string
		rtt                time.Duration
		late, since        time.Duration // duration of an earlier silence, and the time since then
		minDelay, maxDelay time.Duration // bounds on the time until there is a new leader
	}{
		{"fast link", ms, 0, 0, 1200 * ms, 1300 * ms},
		{"100 ms", 100 * ms, 0, 0, 1600 * ms, 1700 * ms},
		{"300 ms", 300 * ms, 0, 0, 2000 * ms, 6000 * ms},
		{"unknown", 0, 0, 0, 2000 * ms, 6000 * ms},
		{"late before", ms, 400 * ms, 5 * time.Second, 1700 * ms, 2000 * ms},
		{"late long ago", ms, 400 * ms, 2 * time.Minute, 1200 * ms, 1300 * ms},
	} {
		c := newCluster()
		c.configure = func(cfg *Config) { cfg.RTT = func(id.PeerID) time.Duration { return x.rtt } }
		c.formGroup("a", "b", "c")
		leader, follower := c.leader(), c.followers()[0].eng
		heartbeat := func() { // wait for the next heartbeat
			for _, ticks := range []int{4, 0} {
				if !c.runUntil(time.Second, func() bool { return follower.election.contact.ticks == ticks }) {
					t.Fatalf("%s: no heartbeat from the leader", x.name)
				}
			}
		}
		if x.late > 0 {
			heartbeat()
			leader.dead = true
			c.advance(x.late)
			leader.dead = false
			c.advance(x.since)
		}
		if c.leader() != leader {
			t.Fatalf("%s: the leader was replaced during its temporary silence", x.name)
		}
		heartbeat()
		start := c.now
		leader.dead = true
		if !c.runUntil(x.maxDelay, func() bool { return c.leader() != nil }) || c.now-start < x.minDelay {
			t.Errorf("%s: after %v, new leader = %v; want a new leader after %v to %v", x.name, c.now-start, c.leader() != nil, x.minDelay, x.maxDelay)
		}
	}
}

// A leader that is partitioned from a quorum is replaced as quickly as a silent leader, even if one follower still
// hears from it. A leader that keeps a quorum stays.
func TestLeaderWithoutQuorumIsReplaced(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name        string
		crashed     int
		partitioned int // number of followers that are partitioned from the leader
		replaced    bool
	}{
		{"from two, another is down", 1, 2, true},
		{"from three", 0, 3, true},
		{"from one, another is down", 1, 1, false},
		{"from two", 0, 2, false},
	} {
		c := newCluster()
		c.configure = func(cfg *Config) { cfg.RTT = func(id.PeerID) time.Duration { return time.Millisecond } }
		c.formGroup("a", "b", "c", "d", "e")
		leader, fs := c.leader(), c.followers()
		for _, f := range fs[:x.crashed] {
			c.crash(f, true)
		}
		c.advance(2 * time.Second)
		for _, f := range fs[x.crashed : x.crashed+x.partitioned] {
			c.unbond(leader, f, false)
		}
		start := c.now
		replaced := c.runUntil(1600*time.Millisecond, func() bool { return c.leader() != leader && c.leader() != nil })
		if replaced != x.replaced {
			t.Errorf("partitioned %s: replaced after %v: %v, want %v", x.name, c.now-start, replaced, x.replaced)
		}
	}
}

// Voters elect a leader soon after a partition heals.
func TestElectionAfterAPartition(t *testing.T) {
	t.Parallel()
	for round := range 10 {
		c := newCluster()
		c.formGroup(fmt.Sprint("a", round), fmt.Sprint("b", round), fmt.Sprint("c", round))
		for i, a := range c.nodes {
			for _, b := range c.nodes[i+1:] {
				c.unbond(a, b, false)
			}
		}
		c.advance(8 * time.Second)
		c.bondAll()
		start := c.now
		if !c.runUntil(1300*time.Millisecond, func() bool { return c.converged(3) }) {
			t.Errorf("round %d: no leader %v after the partition", round, c.now-start)
		}
	}
}

// Two voters lose their leader, and one has an entry that the other lacks. The up-to-date voter is elected soon after
// the other's failed campaign, regardless of its own randomized timeout.
func TestCandidateLacksEntries(t *testing.T) {
	t.Parallel()
	for round := range 10 {
		c := newCluster()
		c.formGroup(fmt.Sprint("a", round), fmt.Sprint("b", round), fmt.Sprint("c", round))
		leader, ahead, behind := c.leader(), c.followers()[0], c.followers()[1]
		leader.submit("x", 1, false)
		for len(c.queue) > 0 { // drop the leader's messages to one follower
			c.queue = slices.DeleteFunc(c.queue, func(p packet) bool { return p.from == leader && p.to == behind })
			c.deliver()
		}
		leader.dead = true
		asked := false
		c.onMessage = func(m wire.Message) {
			x, ok := m.(*wire.Raft)
			asked = asked || ok && x.Msg.GetType() == raftpb.MsgPreVote
		}
		if !c.runUntil(5*time.Second, func() bool { return asked }) {
			t.Fatalf("round %d: no voter campaigned", round)
		}
		start := c.now
		if !c.runUntil(time.Second, func() bool { return c.leader() == ahead && ahead.status.Online }) {
			t.Errorf("round %d: no leader %v after the first candidate", round, c.now-start)
		}
	}
}
