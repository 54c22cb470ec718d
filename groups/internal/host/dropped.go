package host

import (
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// This file counts the acknowledged writes that a merge drops. Only the members of the losing history can count them, because
// the log of the winner neither marks reproposed commands nor holds their first results.

// Auditable is an optional interface of a [StateMachine]. Its methods are called by the applier.
type Auditable interface {
	// Effects returns the effects of the commands in the current state, or nil if the state machine records none.
	Effects() grouphistory.EffectRecorder

	// Omitted returns the number of commands in calls that have no identical command in resolved.
	Omitted(calls, resolved []core.Item) int
}

// dropNoteDuration is how long dropped writes are reported. Nothing resolves the condition, so the note lasts long enough
// for an operator to see it on the next day.
const dropNoteDuration = 24 * time.Hour

// writeCount holds the bounds of a number of writes.
type writeCount struct{ min, max int }

func (c writeCount) plus(o writeCount) writeCount { return writeCount{c.min + o.min, c.max + o.max} }

func (c writeCount) String() string {
	text := humanize.Count(c.max, "acknowledged write")
	if c.min < c.max {
		return "up to " + text
	}
	return text
}

// dropReport describes the recent merges that have dropped writes. It is immutable, and may be nil.
type dropReport struct {
	writes writeCount
	merges int
	from   core.HistoryID // the loser of the last merge
	at     time.Time      // the time of the last merge
}

// current returns the dropped writes, or zero if the report has expired.
func (r *dropReport) current() writeCount {
	if r == nil || time.Since(r.at) >= dropNoteDuration {
		return writeCount{}
	}
	return r.writes
}

// note returns the text of the status note, or an empty string. The text has no age, so that the notes of the members of one
// history are equal and appear once in the status of a network.
func (r *dropReport) note() string {
	switch writes := r.current(); {
	case writes.max == 0:
		return ""
	case r.merges > 1:
		return fmt.Sprintf("%d merges have dropped %v, most recently of history %s", r.merges, writes, HistoryName(r.from))
	default:
		return fmt.Sprintf("a merge has dropped %v of history %s", writes, HistoryName(r.from))
	}
}

// reportDropped logs and publishes the writes that a merge has dropped, if there are any.
func (a *applier) reportDropped(from, into core.HistoryID, writes writeCount) {
	if writes.max == 0 {
		return
	}
	a.log.Warn("the merge has dropped acknowledged writes; see docs/operate/split-brain.md",
		"from", HistoryName(from), "into", HistoryName(into), "writes", writes.max, "exact", writes.min == writes.max)
	r := &dropReport{writes: writes, merges: 1, from: from, at: time.Now()}
	if earlier := a.metrics.drops.Load(); earlier.current().max > 0 {
		r.writes, r.merges = writes.plus(earlier.writes), earlier.merges+1
	}
	a.metrics.drops.Store(r)
}

// afterApplied calls do on the applier, after the tasks that are already scheduled.
func (l *loop) afterApplied(do func(*applier)) {
	a := &l.applier
	l.newTasks = append(l.newTasks, applyTask{call: &applierCall{do: func() { do(a) }, done: make(chan struct{})}})
}

// prepareAudit handles an EventReproposing.
func (l *loop) prepareAudit(n core.Event) {
	l.afterApplied(func(a *applier) { a.audit = a.newAudit(&n) })
}

// auditReset must be called with the events of a flush before its reset is scheduled, because it reads the old state.
func (l *loop) auditReset(events []core.Event) {
	events, l.auditPending = slices.Clone(events), true
	l.afterApplied(func(a *applier) {
		for i := range events {
			switch n := &events[i]; {
			case n.Kind == core.EventDivergence && n.Handover.Discarded:
				a.reportDropped(n.From, n.Into, a.countDiscarded(n))
			case n.Kind == core.EventMerged && a.audit.describes(n):
				a.audit.merged = true
			}
		}
		if a.audit != nil && a.audit.merged {
			a.audit.restart()
		} else {
			a.audit = nil
		}
	})
}

// finishAudit is called when the member is online after a reset. It has then received all reproposed commands, because they
// precede its admission in the log.
func (l *loop) finishAudit() {
	l.auditPending = false
	l.afterApplied(func(a *applier) {
		if audit := a.audit; audit != nil && audit.merged {
			a.audit = nil
			a.reportDropped(audit.from, audit.into, audit.result())
		}
	})
}

// effects returns the effects of the commands in the current state, or nil if all commands are successful writes.
func (a *applier) effects() grouphistory.EffectRecorder {
	if m, ok := a.machine.(Auditable); ok {
		return m.Effects()
	}
	return nil
}

// countDiscarded counts the writes of the losing history that follow the shared commands.
func (a *applier) countDiscarded(n *core.Event) (writes writeCount) {
	if effects := a.effects(); effects == nil {
		all := int(n.Commands - n.Handover.Shared)
		writes = writeCount{all, all}
	} else {
		for i := n.Handover.Shared + 1; i <= n.Commands; i++ {
			writes = writes.plus(acknowledged(effects.Effect(i)))
		}
	}
	if n.Handover.Overlap {
		writes.min = 0
	}
	return writes
}

// acknowledged returns the number of successful writes that a command with an effect represents.
func acknowledged(e grouphistory.Effect) writeCount {
	switch e {
	case grouphistory.EffectWrite, grouphistory.EffectConditional:
		return writeCount{1, 1}
	case grouphistory.EffectUnknown:
		return writeCount{0, 1}
	default:
		return writeCount{}
	}
}

// mergeAudit compares the effects of reproposed commands in the losing history with their effects in the winning history. The
// leader of the losing history creates it, and recognizes the commands by their payloads while it catches up with the winner.
// The audit has at most one entry for each command in the losing log, which the retention limits.
type mergeAudit struct {
	machine    Auditable
	from, into core.HistoryID
	commands   core.Index // number of commands in from
	merged     bool       // from has dissolved, so the applied commands belong to the winner

	omitted writeCount // writes that are not reproposed
	seed    maphash.Seed
	tallies map[commandKey]tally
}

// commandKey identifies identical commands in identical calls.
type commandKey struct {
	payload uint64 // hash of the call
	offset  int    // position in the call
}

// tally counts the commands with one commandKey.
type tally struct {
	reproposed  int
	succeeded   writeCount // in the losing history
	conditional bool       // a command may fail in another state
	seen, kept  int        // in the winning history: all commands, and those that did not fail
}

// newAudit returns the audit for an EventReproposing, or nil if the merge cannot drop a write.
func (a *applier) newAudit(n *core.Event) *mergeAudit {
	machine, ok := a.machine.(Auditable)
	if !ok {
		return nil
	}
	h, effects := n.Handover, machine.Effects()
	m := &mergeAudit{machine: machine, from: n.From, into: n.Into, commands: n.Commands, seed: maphash.MakeSeed()}
	calls := slices.DeleteFunc(slices.Clone(h.Calls), func(it core.Item) bool { return it.First <= h.Shared })
	switch {
	case h.Discarded:
		m.omitted = a.countDiscarded(n)
	case h.Resolving:
		// The function may have preserved a write in a different command.
		m.omitted.max = machine.Omitted(calls, h.Resolved)
	case effects == nil:
		return nil
	default:
		m.tallies = make(map[commandKey]tally)
		m.eachCommand(calls, func(key commandKey, e grouphistory.Effect) {
			t := m.tallies[key]
			t.reproposed++
			t.succeeded = t.succeeded.plus(acknowledged(e))
			t.conditional = t.conditional || e == grouphistory.EffectConditional || e == grouphistory.EffectUnknown
			m.tallies[key] = t
		})
	}
	return m
}

// eachCommand calls do for the commands of calls that were applied to the current state.
func (m *mergeAudit) eachCommand(calls []core.Item, do func(commandKey, grouphistory.Effect)) {
	effects := m.machine.Effects()
	for i := range calls {
		payload := maphash.Bytes(m.seed, calls[i].Payload)
		for offset := range calls[i].Count {
			do(commandKey{payload, offset}, effects.Effect(calls[i].First+core.Index(offset)))
		}
	}
}

// describes reports whether an EventMerged concludes the attempt of this audit. It does not if the attempt was aborted, and
// another leader has completed the merge with further commands or with another history.
func (m *mergeAudit) describes(n *core.Event) bool {
	if m == nil || n.Lossy {
		return false
	}
	return m.from == n.From && m.into == n.Into && m.commands == n.Commands
}

// restart forgets the observed commands, because the member is about to apply a log from its start.
func (m *mergeAudit) restart() {
	for key, t := range m.tallies {
		t.seen, t.kept = 0, 0
		m.tallies[key] = t
	}
}

// observe records the effects of calls that have just been applied.
func (m *mergeAudit) observe(calls []core.Item) {
	if !m.merged || len(m.tallies) == 0 {
		return
	}
	m.eachCommand(calls, func(key commandKey, e grouphistory.Effect) {
		t, ok := m.tallies[key]
		if !ok || e == grouphistory.EffectUnknown {
			return
		}
		t.seen++
		if e != grouphistory.EffectFailed {
			t.kept++
		}
		m.tallies[key] = t
	})
}

// result returns the dropped writes.
func (m *mergeAudit) result() writeCount {
	writes := m.omitted
	for _, t := range m.tallies {
		writes = writes.plus(t.dropped())
	}
	return writes
}

// dropped returns the writes that have succeeded only in the losing history.
func (t tally) dropped() writeCount {
	// A snapshot hides the effects of the commands that it covers.
	if hidden := t.seen < t.reproposed; hidden && t.conditional {
		return writeCount{0, t.succeeded.max}
	} else if hidden {
		return writeCount{0, min(t.succeeded.max, t.seen-t.kept)}
	}
	// The winner may have identical commands of its own, which cannot be told apart from the reproposed commands.
	foreign := t.seen - t.reproposed
	return writeCount{max(t.succeeded.min-t.kept, 0), max(t.succeeded.max-max(t.kept-foreign, 0), 0)}
}
