package member

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// After a loss of quorum, the nodes of a lock's waiters reconnect at different times. A request for a free lock probes the waiters
// ahead of it, and would remove those that have not returned yet. The member therefore rejects such requests for a while, and the
// callers retry as they did during the outage. The waiters may never return, so a caller is delayed by at most half of the time that it
// has waited for the quorum, and half of the time that was then left until its deadline.
const (
	// reconnectGrace limits how long the waiters have to return. It is the longest backoff between two dials of a link.
	reconnectGrace = 15 * time.Second
	// minOutage distinguishes an outage from the time that a new member needs to join.
	minOutage = 2 * time.Second
)

var errWaitersReconnecting = fault.NotApplied(fmt.Errorf("%w: earlier callers of the lock may still be reconnecting", groups.ErrOffline))

// mayOvertake reports whether a command could take the place of a lock's waiter that is disconnected because of an outage.
func (c *member) mayOvertake(ctx context.Context, cmd *replica.Command) bool {
	if !c.Kind.IsLock() || !cmd.WaitsForGrant() {
		return false
	}
	request := *cmd // the copy keeps all other commands off the heap
	var ahead replica.WaitStatus
	var until int64
	c.inspect(func(m *stateMachine) { ahead, until = m.data.WaitStatus(&request), heldUntil(m, request.Do[0].Key) })
	now := c.Now()
	waited := replica.TurnAge(ahead.First, now)
	if ahead.First == 0 || ahead.RespondAt != 0 || waited < minOutage {
		return false
	}
	s := c.group.Status()
	if s.Failed != nil || quorumConnectedFor(&s, waited) {
		return false
	}
	if !s.Online {
		return true // the group would send the command as soon as it is online
	}
	online := time.Since(s.Since)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= online {
		return false
	}
	outage := min(waited, replica.TurnAge(cmd.Turn, now)) - online
	return until <= now && outage > minOutage && online < min(reconnectGrace, outage/2)
}

// quorumConnectedFor reports whether a member's bonds to a quorum of the voters have lasted for d.
func quorumConnectedFor(s *groups.Status, d time.Duration) bool {
	connected := 0
	for _, m := range s.Members {
		lasted := func(b groups.Bond) bool { return b.Peer == m.Peer && time.Since(b.Since) >= d }
		if m.Voter && (m.Peer == s.Self || slices.ContainsFunc(s.Bonds, lasted)) {
			connected++
		}
	}
	return connected > s.Voters/2
}
