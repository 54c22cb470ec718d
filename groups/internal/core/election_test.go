package core

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A leader whose connections close is replaced immediately and without a split vote, even if all members tick at the
// same instant.
func TestLeaderIsReplacedImmediately(t *testing.T) {
	t.Parallel()
	const limit = 300 * time.Millisecond // three ticks; the election timeout is at least two seconds
	for members := 3; members <= 5; members++ {
		for round := range 20 {
			c := newCluster()
			names := make([]string, members)
			for i := range names {
				names[i] = fmt.Sprintf("%d %d %d", members, round, i)
			}
			c.formGroup(names...)
			c.crash(c.leader(), true)
			start := c.now
			if !c.runUntil(limit, func() bool {
				l := c.leader()
				return l != nil && l.status.Online
			}) {
				t.Errorf("%d members, round %d: no leader %v after the old one was gone", members, round, c.now-start)
			}
		}
	}
}

// Turns are at least one tick apart, however short the election timeout is. Otherwise members that tick at the same
// instant would split the vote repeatedly.
func TestTurnsWithShortTimeouts(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for ticks := 2; ticks <= 9; ticks++ {
		for members := 3; members <= 5; members++ {
			for round := range 5 {
				c := newCluster()
				c.configure = func(cfg *Config) { cfg.Heartbeat, cfg.ElectionTimeout = testTick, time.Duration(ticks)*testTick }
				names := make([]string, members)
				for i := range names {
					names[i] = fmt.Sprintf("%d %d %d %d", ticks, members, round, i)
				}
				c.formGroup(names...)
				c.crash(c.leader(), true)
				if !c.runUntil(3*time.Second, func() bool {
					l := c.leader()
					return l != nil && l.status.Online
				}) {
					t.Errorf("%d members, timeout of %d ticks, round %d: no leader", members, ticks, round)
				}
			}
		}
	}
}

// If the first voter in turn lacks entries, it is rejected and the next voter campaigns.
func TestSuccessorLacksEntries(t *testing.T) {
	t.Parallel()
	rejected := 0
	for round := range 20 {
		c := newCluster()
		c.formGroup(fmt.Sprint("a", round), fmt.Sprint("b", round), fmt.Sprint("c", round))
		old := c.leader()
		behind, ahead := c.followers()[0], c.followers()[1]
		old.submit("x", 1, false)
		for len(c.queue) > 0 { // drop the leader's messages to one follower
			c.queue = slices.DeleteFunc(c.queue, func(p packet) bool { return p.from == old && p.to == behind })
			c.deliver()
		}
		c.crash(old, true)
		start := c.now
		if !c.runUntil(time.Second, func() bool { return ahead.status.Role == RoleLeader && ahead.status.Online }) {
			t.Fatalf("round %d: no leader %v after the old one was gone", round, c.now-start)
		}
		if c.now-start > testTick {
			rejected++
		}
	}
	if rejected == 0 || rejected == 20 {
		t.Errorf("in %d of 20 rounds the first candidate lacked an entry; the test needs both cases", rejected)
	}
}

// Late ticks postpone the campaigns, and by the same number of ticks however late they are.
func TestCampaignsFollowTheTicks(t *testing.T) {
	t.Parallel()
	const tick = 100 * time.Millisecond
	for gap, want := range map[time.Duration][]int{tick: {2, 6, 10}, 5 * tick: {8, 24, 40}, 50 * tick: {8, 24, 40}} {
		c := campaignSchedule{checked: time.Second, next: time.Second + 2*tick, interval: 4 * tick, end: 2 * time.Second}
		var due []int
		for i := 1; i <= 100; i++ {
			if c.tick(time.Second+time.Duration(i)*gap, tick) {
				due = append(due, i)
			}
		}
		if !slices.Equal(due, want) {
			t.Errorf("with a tick every %v, the campaigns are at the ticks %v, want %v", gap, due, want)
		}
	}
}
