package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/recovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// RequestKind tells questions apart.
type RequestKind uint8

const (
	RequestTransfer   RequestKind = iota + 1 // make Peer the leader
	RequestPlan                              // say what a recovery would do
	RequestRecover                           // recover, with exactly the survivors of Plan
	RequestPolicy                            // change the policy of the group as Wish says
	RequestCancel                            // end Of, a question of the kind RequestPolicy or RequestMerge; this one has no answer
	RequestRemove                            // take Peer for dead for a moment if it is not connected; answered once the leader is told
	RequestPreference                        // have this member want to lead as much as Preference says; answered at once
	RequestMerge                             // merge with History despite a conflict; answered when the histories have merged
)

// Question is something that a user asks about leadership or recovery. The driver must not change it before its answer.
type Request struct {
	Kind   RequestKind
	Peer   id.PeerID
	Plan   *Plan
	Update PolicyUpdate
	Target *Request

	Preference Preference
	History    HistoryID

	Host any // the driver's own data, returned with the answer

	Resolve func(items []Item) []Resolved // with a wish for MergeResolve, as in Config

	since time.Duration
	last  time.Duration
	own   HistoryID // of this member when it was asked

	// Of a change of the policy; sent and withdrawn also of a merge.
	change    uint64 // names it in the log
	sent      bool   // it may be in the log, or on its way there
	revision  uint64 // with which it was sent last
	done      bool   // it is committed
	withdrawn bool
}

// Answer ends a Question. Failure is why it failed, as text; empty if it did not.
type Response struct {
	Request *Request
	Failure string
	Outcome Failure // with a Failure of RequestPolicy or RequestMerge: whether there was an effect
	Plan    *Plan
}

// Types of package recovery that the driver sees.
type (
	Plan     = recovery.Plan
	Survivor = recovery.Survivor
	Missing  = recovery.Missing
)

const (
	transferPatience = 3 * time.Second
	transferEvery    = 300 * time.Millisecond
)

// asking is the questions of this member's users.
type asking struct {
	part
	waiting []*Request // for an answer, oldest first
	decided bool       // one of them can be answered now
}

func (a *asking) idle() bool { return len(a.waiting) == 0 }

// Ask implements Engine.
func (r *Replica) HandleRequest(now time.Duration, q *Request) {
	r.advance(now)
	fail := func(why string) {
		r.out.Responses = append(r.out.Responses, Response{Request: q, Failure: why, Outcome: FailedClosed})
	}
	switch {
	case q.Kind == RequestCancel:
		q.Target.withdrawn, r.asking.decided = true, true
		return
	case r.ended || r.fatal != nil:
		fail("the group is over on this node")
		return
	case r.rn == nil && q.Kind != RequestPolicy && q.Kind != RequestPreference:
		fail("this member has no history yet: " + r.describing.why())
		return
	}
	q.since, q.last, q.own = r.now, r.now-transferEvery, r.historyID
	r.guard(func() {
		switch q.Kind {
		case RequestTransfer, RequestPolicy, RequestMerge:
			if q.Kind == RequestPolicy {
				q.change = r.newID()
			}
			if q.Resolve != nil {
				r.cfg.Resolve = q.Resolve
			}
			r.asking.waiting = append(r.asking.waiting, q)
			r.asking.tick()
		case RequestPlan, RequestRecover:
			r.asking.askRecovery(q, fail)
		case RequestPreference:
			r.cfg.Preference = q.Preference
			r.hellos.announce()
			r.membersChanged()
			r.answer(Response{Request: q})
		case RequestRemove:
			m := &wire.Expel{HistoryID: r.historyID, Peer: q.Peer}
			to, ok := r.reachableLeader()
			switch {
			case !ok:
				fail(r.describing.why())
				return
			case r.isLeader():
				r.changes.onExpel(m)
			default:
				r.send(to, m)
			}
			r.answer(Response{Request: q})
		}
	})
}

// askRecovery begins the round that a question about recovery takes, or fails the question.
func (a *asking) askRecovery(q *Request, fail func(string)) {
	if a.r.rounds.own != nil {
		fail("a recovery is under way")
		return
	}
	if !a.r.upToDate() {
		fail("this member has just left its history")
		return
	}
	there := a.r.recovering.survivors()
	if q.Kind == RequestRecover {
		switch ok, _ := a.view().Majority(); {
		case q.Plan == nil || q.Plan.HistoryID != a.historyID:
			fail("the plan is for another history")
			return
		case ok || a.r.online():
			fail("the group has a majority")
			return
		case !samePeers(q.Plan.Survivors, there, a.cfg.Self):
			fail("the survivors are not those of the plan any more")
			return
		}
	}
	a.r.rounds.begin(wire.Ordered, there, q)
}

// samePeers reports whether the survivors of a plan are the given peers and this one.
func samePeers(plan []Survivor, there []id.PeerID, self id.PeerID) bool {
	if len(plan) != len(there)+1 {
		return false
	}
	want := map[id.PeerID]bool{self: true}
	for _, p := range there {
		want[p] = true
	}
	for _, s := range plan {
		if !want[s.Peer] {
			return false
		}
		delete(want, s.Peer)
	}
	return len(want) == 0
}

func (e *env) answer(a Response) { e.out.Responses = append(e.out.Responses, a) }

// tick pursues transfers of leadership, merges and changes of the policy.
func (a *asking) tick() {
	kept := a.waiting[:0]
	for _, q := range a.waiting {
		if answer, done := a.pursue(q); done {
			a.answer(answer)
		} else {
			kept = append(kept, q)
		}
	}
	clear(a.waiting[len(kept):])
	a.waiting = kept
}

// policyChanged notes that a change of the policy is committed.
func (a *asking) policyChanged(change uint64) {
	for _, q := range a.waiting {
		if q.Kind == RequestPolicy && q.change == change {
			q.done, a.decided = true, true
		}
	}
}

// pursue takes the next step of a question that takes time.
func (a *asking) pursue(q *Request) (answer Response, done bool) {
	switch q.Kind {
	case RequestPolicy:
		return a.r.settings.pursue(q)
	case RequestMerge:
		return a.r.conflicts.pursue(q)
	}
	done, failure := a.pursueTransfer(q)
	return Response{Request: q, Failure: failure}, done
}

// pursueTransfer takes the next step of a transfer.
func (a *asking) pursueTransfer(q *Request) (done bool, failure string) {
	if a.rn == nil {
		return true, "the history is over"
	}
	var to *member.Row
	for _, row := range a.table.ByPeer(q.Peer) {
		if a.provenDead(row) == "" {
			to = row
		}
	}
	switch {
	case to == nil:
		return true, "the peer is no member"
	case a.lead == to.ID:
		return true, ""
	case !to.Voter:
		return true, "the peer does not vote, so it cannot lead"
	case a.now-q.since >= transferPatience:
		if why := a.r.describing.why(); a.lead == 0 {
			return true, why
		}
		return true, "the peer did not take over in time: it is not reachable from the leader, or lags"
	case a.now-q.last < transferEvery:
		return false, ""
	}
	q.last = a.now
	if a.isLeader() {
		a.r.leading.transferTo(to.ID)
	} else if leader, ok := a.reachableLeader(); ok {
		a.send(leader, &wire.Transfer{HistoryID: a.historyID, Member: to.ID})
	}
	return false, ""
}

// end ends all questions.
func (a *asking) end() {
	const over = "the group is over on this node"
	for _, q := range a.waiting {
		a.answer(Response{Request: q, Failure: over, Outcome: q.outcome(FailedClosed)})
	}
	a.waiting = nil
	a.r.rounds.endQuestion(over)
}
