package member

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// silenceLimit returns waiterFacts.limit. The limit also allows for the round trips of the given bonds.
func (c *replicaView) silenceLimit(bonds ...groups.Bond) time.Duration {
	d := c.Delay()
	limit := maxSilence
	for _, b := range bonds {
		limit = max(limit, min(b.RTT, maxRoundTrip)+responseMargin)
	}
	return limit + timeouts.WaiterTurn.ForDisk(timeouts.Latency(d.RoundTrip), d.Sync)
}

// judgement describes the waiters ahead of a command.
type judgement struct {
	first      verdict       // on the first waiter
	untilLimit time.Duration // until the silence of the first waiter reaches the limit
	head       queueHead
	handles    []blocker
}

// blocker describes the waiters of one handle.
type blocker struct {
	turns   []uint64
	maxStep time.Duration // see silences.observe
	stale   bool          // the waiters must be removed
}

// judgeBlockers judges the waiters ahead of a command. It changes nothing.
func (c *replicaView) judgeBlockers(ctx context.Context, cmd replica.Command) judgement {
	j := judgement{first: keepWaiter}
	ahead, held := c.waitStatus(cmd)
	if ahead.First == 0 || held > 0 {
		return j
	}
	var handles [][]uint64
	c.state.inspect(func(m *stateMachine) { handles = m.data.CompetingTurns(&cmd) })
	facts, now := waiterFacts{limit: c.silenceLimit(), tries: cmd.TriesGrant()}, c.Now()
	if ahead.ProbedAt != 0 {
		facts.probed = time.Duration(now - ahead.ProbedAt)
	}
	if deadline, ok := ctx.Deadline(); ok {
		facts.left = time.Until(deadline)
	}
	j.head = queueHead{ahead.First, ahead.LastGrant}
	for _, turns := range handles {
		maxStep := facts.limit - maxSilence/2
		s := c.instance.silences.observe(turns[0], j.head, maxStep, false)
		facts.silent = s.total
		if !c.Kind.IsLock() {
			facts.running, facts.removals = c.Local.IsTurnRunning(turns[0]), s.removals
		}
		if turns[0] == ahead.First {
			if !facts.running && judgeWaiter(facts) != keepWaiter { // the group's status is expensive
				status := c.group.Status()
				facts.limit = c.silenceLimit(status.Bonds...)
				if cmd.WaitsForGrant() {
					facts.outage, facts.online = outageWithin(&status, replica.TurnAge(cmd.Turn, now))
				}
			}
			j.first, j.untilLimit = judgeWaiter(facts), facts.limit-facts.silent
		}
		j.handles = append(j.handles, blocker{turns, maxStep, j.first == removeWaiter && judgeWaiter(facts) == removeWaiter})
	}
	return j
}

// removeStaleBlockers records the silence of the waiters ahead of a command that the group has rejected, and removes the stale ones
// in the background.
func (c *replicaView) removeStaleBlockers(ctx context.Context, cmd replica.Command) judgement {
	j := c.judgeBlockers(ctx, cmd)
	for _, b := range j.handles {
		c.instance.silences.observe(b.turns[0], j.head, b.maxStep, true)
		if !b.stale {
			continue
		}
		c.instance.silences.reset(b.turns[0], 1)
		for _, turn := range b.turns {
			c.AbandonTurn(engine.QueuedTurn{Turn: turn, Key: cmd.GrantKey(), KeepGrant: true})
		}
	}
	return j
}

// outageWithin splits the past period d at the time when a member came online. It returns zeros if the member's bonds to a quorum
// of the voters have lasted for d.
func outageWithin(s *groups.Status, d time.Duration) (outage, online time.Duration) {
	connected := 0
	for _, m := range s.Members {
		lasted := func(b groups.Bond) bool { return b.Peer == m.Peer && time.Since(b.Since) >= d }
		if m.Voter && (m.Peer == s.Self || slices.ContainsFunc(s.Bonds, lasted)) {
			connected++
		}
	}
	if connected > s.Voters/2 {
		return 0, 0
	}
	if s.Online {
		online = time.Since(s.Since)
	}
	return d - online, online
}

// heartbeatsAround returns the heartbeats that keep commands from removing the waiters ahead of them.
func (c *member) heartbeatsAround(ctx context.Context, cmds ...replica.Command) (before, after []replica.Command) {
	for _, cmd := range cmds {
		if cmd.Turn == 0 || len(cmd.Do) == 0 {
			continue
		}
		// In a slow group, a writer may have joined the queue long before the local replica shows it.
		if ahead, _ := c.waitStatus(cmd); ahead.First == 0 && (c.Kind.IsLock() || c.silenceLimit() == maxSilence) {
			continue
		}
		if v := c.judgeBlockers(ctx, cmd).first; v == probeWaiter || (v == removeWaiter && cmd.TriesGrant()) {
			continue
		}
		before = append(before, cmd.Heartbeat())
		if !cmd.TriesGrant() { // its probe stays, because the next attempt may go through another member
			after = append(after, cmd.Heartbeat())
		}
	}
	return before, after
}

// removeBlockers removes the stale waiters in the background if they have caused the rejection of a command, and keeps the turn of
// a distant client until it can respond to the rejection. reply may be nil.
func (c *member) removeBlockers(ctx context.Context, cmd *replica.Command, reply *exchange.Reply) {
	if cmd.Turn == 0 || reply == nil || !reply.Conflicted() || reply.Replayed {
		return
	}
	c.sendHeartbeats(ctx, *cmd, 1)
	if reply.Problem == replica.MustWait {
		c.removeStaleBlockers(ctx, *cmd)
	}
}
