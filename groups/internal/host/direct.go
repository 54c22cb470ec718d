package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// directTimeout is how long a direct round waits for its response before the engine takes over the reads.
const directTimeout = time.Millisecond

// directReads confirms strong reads on the leader without the engine; see [core.HeartbeatState.StartRound]. One round
// is in flight at a time. Reads that start during a round wait for the next round, because the response may have been
// sent before they started.
//
// Callers that were served together tend to read again in quick succession. The next round therefore starts when the
// last of them has resumed, not when the response arrives. Otherwise the callers would split into two alternating sets,
// and each read would wait for two rounds.
//
// Both lists are bounded by the number of callers plus the reads that they cancel within directTimeout.
type directReads struct {
	g     *Group
	timer wakeTimer // fires at deadline; has its own lock

	// Group.mu guards the following fields.

	reads    []*Read       // reads of the round in flight; empty if there is none
	next     []*Read       // reads waiting for the next round
	resuming int           // callers served by the last round that have not resumed yet
	request  *wire.Raft    // heartbeat of the round in flight
	bond     *bond.Bond    // bond on which request was sent
	rounds   uint64        // number of rounds started
	index    uint64        // raft index that the reads must wait for
	deadline time.Duration // time at which the engine takes over all waiting reads
}

// confirmLocked confirms a read with a direct round if possible, and with the engine otherwise.
func (d *directReads) confirmLocked(r *Read) {
	if r.Span != nil { // only the engine records the time of confirmation
		d.g.mailbox.in.reads = append(d.g.mailbox.in.reads, r)
		d.g.roles.startLoopLocked()
		return
	}
	d.next = append(d.next, r)
	d.startRoundLocked()
}

// startRoundLocked starts the next round if reads are waiting and the previous round has finished. If no direct round
// is possible, it passes the reads to the engine.
func (d *directReads) startRoundLocked() {
	if len(d.next) == 0 || len(d.reads) > 0 || d.resuming > 0 {
		return
	}
	now := d.g.svc.now()
	var request *wire.Raft
	if d.g.directBond != nil && d.g.idle.quiescence == nil {
		request, d.index = d.g.heartbeats.StartRound(now, directTimeout, d.rounds+1)
	}
	if request == nil {
		d.fallBackToEngineLocked()
		return
	}
	d.rounds++
	d.reads, d.next = d.next, d.reads
	d.request, d.bond, d.deadline = request, d.g.directBond, now+directTimeout
	d.timer.set(d.deadline)
	if !d.bond.Send(request) {
		d.fallBackToEngineLocked()
	}
}

// handleResponseLocked serves the reads of the current round if m is its response. It returns false if the
// message is for the engine.
func (d *directReads) handleResponseLocked(from *bond.Bond, m *wire.Raft) bool {
	if !core.IsDirectResponse(m) {
		return false
	}
	if len(d.reads) == 0 || from != d.bond || !d.g.heartbeats.Confirms(d.request, m) {
		return true
	}
	if len(d.reads) > 1 { // the last caller to resume starts the next round and is not part of it
		d.resuming = len(d.reads)
	}
	for _, r := range d.reads {
		if d.resuming > 0 {
			r.round = d.rounds
		}
		d.g.Progress.serve(r, d.index) // with the lock held, so that a change of history resubmits the read
	}
	d.reads = recycle(d.reads)
	d.startRoundLocked()
	return true
}

// callerResumed records that a caller that shared the given round with other callers has resumed.
func (d *directReads) callerResumed(round uint64) {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	if round == d.rounds && d.resuming > 0 {
		d.resuming--
		d.startRoundLocked()
	}
}

// expireRound aborts the last round if its deadline is not after now. That happens if the response is late, or if a
// caller has canceled its read or is still waiting for the state machine.
func (d *directReads) expireRound(now time.Duration) {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	if d.deadline <= now && !d.g.mailbox.closed {
		d.fallBackToEngineLocked()
	}
}

// fallBackToEngineLocked aborts the round in flight, if any, and moves all waiting reads to the mailbox.
func (d *directReads) fallBackToEngineLocked() {
	for _, r := range d.reads {
		r.DirectTimedOut = true
	}
	if len(d.reads)+len(d.next) > 0 {
		d.g.mailbox.in.reads = append(append(d.g.mailbox.in.reads, d.reads...), d.next...)
		d.g.roles.startLoopLocked()
	}
	d.reads, d.next, d.resuming = recycle(d.reads), recycle(d.next), 0
}
