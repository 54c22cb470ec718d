package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// directPatience is how long the answer to a direct round may take before the engine gets the reads.
const directPatience = time.Millisecond

// direct has the strong reads of callers on the leader confirmed without the engine, see [core.Beats].Ask. There is one
// round at a time. Reads that begin meanwhile share the next one: the answer to this one may be older than they are.
//
// Callers that were served together read again one after the other. So the next round begins when the last of them has
// run, and not with the answer: otherwise they would split into two halves, and each read would wait for two rounds.
//
// Both lists are bounded by the number of callers, and by what they begin and cancel within directPatience.
type direct struct {
	alarm alarm // gives the engine the reads that were not confirmed in time; guards itself

	// Guarded by the group's mutex.

	reads    []*Read // of the round under way; empty if there is none
	next     []*Read // that wait for the next round
	waking   int     // callers that the last round has served, and that have not run since
	question *wire.Raft
	asked    *bond.Bond    // that the question went over
	rounds   uint64        // begun so far
	index    uint64        // raft index for the reads
	due      time.Duration // clock when the engine gets all reads that still wait
}

// confirmLocked has a read confirmed: by a direct round if there can be one, or else by the engine.
func (g *Group) confirmLocked(r *Read) {
	if r.Span != nil { // only the engine notes when a read is confirmed
		g.mail.in.reads = append(g.mail.in.reads, r)
		g.kickLocked()
		return
	}
	g.direct.next = append(g.direct.next, r)
	g.askLocked()
}

// askLocked begins the next round if reads wait for it and the one before is over. If there can be none, the engine gets
// the reads.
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

// answeredLocked serves the reads of the round if a message answers its question. It returns false if the message is for
// the engine.
func (g *Group) answeredLocked(from *bond.Bond, m *wire.Raft) bool {
	if !core.IsDirectResponse(m) {
		return false
	}
	d := &g.direct
	if len(d.reads) == 0 || from != d.asked || !g.beats.Confirms(d.question, m) {
		return true
	}
	if len(d.reads) > 1 { // the last caller to run begins the next round, and is not in it
		d.waking = len(d.reads)
	}
	for _, r := range d.reads {
		if d.waking > 0 {
			r.round = d.rounds
		}
		g.progress.serve(r, d.index) // under the lock, so that the read is asked again if the group continues in another history
	}
	d.reads = recycle(d.reads)
	g.askLocked()
	return true
}

// woke notes that the caller of a read has run, which a round has served with others.
func (g *Group) woke(round uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if d := &g.direct; round == d.rounds && d.waking > 0 {
		d.waking--
		g.askLocked()
	}
}

// giveUp ends the last round if it is due by the given clock reading: its answer is late, or one of its callers has
// cancelled or still waits for the machine.
func (g *Group) giveUp(by time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if d := &g.direct; d.due <= by && !g.mail.closed {
		g.leaveToEngineLocked()
	}
}

// leaveToEngineLocked ends the round under way, if there is one, and puts all reads that wait into the mailbox.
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
