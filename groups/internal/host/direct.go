package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// directTimeout is how long a direct round waits for its response before the engine takes over the reads.
const directPatience = time.Millisecond

// directReads confirms strong reads on the leader without the engine; see [core.HeartbeatState.StartRound]. One round
// is in flight at a time. Reads that start during a round wait for the next round, because the response may have been
// sent before they started.
//
// Callers that were served together tend to read again in quick succession. The next round therefore starts when the
// last of them has resumed, not when the response arrives. Otherwise the callers would split into two alternating sets,
// and each read would wait for two rounds.
//
// Both lists are bounded by the number of callers plus the reads that they cancel within directTimeout.
type direct struct {
	alarm alarm // fires at deadline; has its own lock

	// Group.mu guards the following fields.

	reads    []*Read // reads of the round in flight; empty if there is none
	next     []*Read // reads waiting for the next round
	waking   int     // callers served by the last round that have not resumed yet
	question *wire.Raft
	asked    *bond.Bond    // bond on which request was sent
	rounds   uint64        // number of rounds started
	index    uint64        // raft index that the reads must wait for
	due      time.Duration // time at which the engine takes over all waiting reads
}

// confirmLocked confirms a read with a direct round if possible, and with the engine otherwise.
func (g *Group) confirmLocked(r *Read) {
	if r.Span != nil { // only the engine records the time of confirmation
		g.mail.in.reads = append(g.mail.in.reads, r)
		g.kickLocked()
		return
	}
	g.direct.next = append(g.direct.next, r)
	g.askLocked()
}

// startRoundLocked starts the next round if reads are waiting and the previous round has finished. If no direct round
// is possible, it passes the reads to the engine.
func (g *Group) askLocked() {
	d := &g.direct
	if len(d.next) == 0 || len(d.reads) > 0 || d.waking > 0 {
		return
	}
	now := g.svc.now()
	var question *wire.Raft
	if g.asks != nil && g.rest == nil {
		question, d.index = g.beats.StartRound(now, directPatience, d.rounds+1)
	}
	if question == nil {
		g.leaveToEngineLocked()
		return
	}
	d.rounds++
	d.reads, d.next = d.next, d.reads
	d.question, d.asked, d.due = question, g.asks, now+directPatience
	d.alarm.set(d.due)
	if !d.asked.Send(question) {
		g.leaveToEngineLocked()
	}
}

// handleDirectResponseLocked serves the reads of the current round if m is its response. It returns false if the
// message is for the engine.
func (g *Group) answeredLocked(from *bond.Bond, m *wire.Raft) bool {
	if !core.IsDirectResponse(m) {
		return false
	}
	d := &g.direct
	if len(d.reads) == 0 || from != d.asked || !g.beats.Confirms(d.question, m) {
		return true
	}
	if len(d.reads) > 1 { // the last caller to resume starts the next round and is not part of it
		d.waking = len(d.reads)
	}
	for _, r := range d.reads {
		if d.waking > 0 {
			r.round = d.rounds
		}
		g.progress.serve(r, d.index) // with the lock held, so that a change of history resubmits the read
	}
	d.reads = recycle(d.reads)
	g.askLocked()
	return true
}

// callerResumed records that a caller that shared the given round with other callers has resumed.
func (g *Group) woke(round uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if d := &g.direct; round == d.rounds && d.waking > 0 {
		d.waking--
		g.askLocked()
	}
}

// expireRound aborts the last round if its deadline is not after now. That happens if the response is late, or if a
// caller has canceled its read or is still waiting for the state machine.
func (g *Group) giveUp(by time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if d := &g.direct; d.due <= by && !g.mail.closed {
		g.leaveToEngineLocked()
	}
}

// fallBackToEngineLocked aborts the round in flight, if any, and moves all waiting reads to the mailbox.
func (g *Group) leaveToEngineLocked() {
	d := &g.direct
	for _, r := range d.reads {
		r.Unanswered = true
	}
	if len(d.reads)+len(d.next) > 0 {
		g.mail.in.reads = append(append(g.mail.in.reads, d.reads...), d.next...)
		g.kickLocked()
	}
	d.reads, d.next, d.waking = recycle(d.reads), recycle(d.next), 0
}
