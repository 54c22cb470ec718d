package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/recovery"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// RequestKind is the type of a Request.
type RequestKind uint8

const (
	RequestTransfer   RequestKind = iota + 1 // transfer leadership to Peer
	RequestPlan                              // report what a recovery would do
	RequestRecover                           // recover with exactly the survivors of Plan
	RequestPolicy                            // apply Update to the group's policy
	RequestCancel                            // cancel Target, a policy, merge, time, token or compare request; has no response
	RequestRemove                            // remove Peer if it is disconnected; responds once the leader is notified
	RequestPreference                        // set this member's Preference; responds immediately
	RequestMerge                             // merge with History despite a conflict; responds after the merge
	RequestTime                              // advance the group time to the wall clocks; responds once the new time is committed
	RequestHold                              // on the leader, append no calls for the duration Hold; responds immediately
	RequestCompare                           // compare the states of the members; responds once Comparison is set
	RequestCatchUp                           // the driver has been blocked, so a follower is offline until it has caught up again; has no response
	RequestRelease                           // release the state to make room for the fetch in progress; may be ignored, and has no response
	RequestToken                             // on the leader, issue a fencing token; responds once Token is committed and no other member works
	RequestSilent                            // list the absent hosts in Silent; fails unless only they block the bootstrap
	RequestBootstrap                         // like RequestSilent, and stop waiting for these hosts
	RequestWork                              // record this member's Work; has no response
	RequestCopySaved                         // completes the EventSaveCopy of History, or reports its Failure; has no response
)

// needsHistory reports whether a request fails on an unjoined member. A preference is a local setting, and a policy change and a
// comparison stay pending while the member joins. It does not apply to the kinds that HandleRequest completes at once.
func (k RequestKind) needsHistory() bool {
	return k != RequestPolicy && k != RequestPreference && k != RequestCompare
}

// Request is an administrative request from a user. The driver must not modify it until it has the response.
type Request struct {
	Kind   RequestKind
	Peer   id.PeerID
	Plan   *Plan
	Update PolicyUpdate
	Target *Request

	Preference Preference
	Work       Work
	History    HistoryID
	Keep       HistoryID // for RequestMerge: this member's history or History
	Hold       time.Duration
	Failure    string
	// MaxWait limits how long a RequestToken waits for the function of an earlier leader, from the start of the leadership.
	MaxWait time.Duration

	Host any // opaque driver data, returned with the response

	Resolve func(items []Item) []Resolved // like Config.Resolve, for an Update that selects MergeResolve

	// since is the time at which the request was made, and lastAttempt the time at which it was last sent.
	since       time.Duration
	lastAttempt time.Duration
	// history is this member's history at the time of the request.
	history HistoryID

	// The following fields track a policy change. Merge and time requests use sent and canceled as well.
	change    uint64 // identifies the change in the log
	sent      bool   // the change may be in the log or in flight
	revision  uint64 // revision of the last attempt
	committed bool   // the change is committed
	canceled  bool

	wall clock.Time // this member's wall clock when it first sent a RequestTime

	Token clock.Time // the result of a RequestToken; set by the engine
	term  uint64     // the term in which Token was chosen
	// Overlaps is a member whose function of Lead was still running when the wait for it ended, or zero; set by the engine.
	Overlaps id.PeerID

	round      uint64           // the round that a RequestCompare is waiting for, or zero
	Comparison *wire.Comparison // the result of a RequestCompare; set by the engine

	Silent []Obstacle // the result of a RequestSilent; set by the engine
}

// Response is the result of a Request. Failure is an error message, or empty on success.
type Response struct {
	Request *Request
	Failure string
	Outcome Failure // for a failed policy, merge or time request, whether it may have taken effect
	Plan    *Plan
	End     LogEnd // for RequestHold
}

// Aliases of the types in package recovery.
type (
	Plan     = recovery.Plan
	Survivor = recovery.Survivor
	Missing  = recovery.Missing
)

const (
	transferTimeout       = 3 * time.Second
	transferRetryInterval = 300 * time.Millisecond
)

// requestQueue tracks the pending requests of this member's users.
type requestQueue struct {
	component
	pending []*Request // requests without a response, oldest first
	ready   bool       // at least one of them can be completed now
}

func (rq *requestQueue) idle() bool { return len(rq.pending) == 0 }

// HandleRequest implements Engine.
func (r *Replica) HandleRequest(now time.Duration, q *Request) {
	r.advance(now)
	fail := func(reason string) {
		r.out.Responses = append(r.out.Responses, Response{Request: q, Failure: reason, Outcome: FailedClosed})
	}
	switch {
	case q.Kind == RequestCancel:
		q.Target.canceled, r.requests.ready = true, true
		return
	case q.Kind == RequestCatchUp:
		r.catchUp.restart()
		return
	case q.Kind == RequestRelease:
		if !r.halted() {
			r.guard(r.fetcher.releaseState)
		}
		return
	case q.Kind == RequestWork:
		if !r.halted() {
			r.guard(func() { r.candidacy.update(q.Work) })
		}
		return
	case q.Kind == RequestCopySaved:
		if !r.halted() {
			r.guard(func() { r.merger.onCopySaved(q) })
		}
		return
	case r.halted():
		fail("the group is closed on this node")
		return
	case q.Kind == RequestSilent || q.Kind == RequestBootstrap:
		r.addResponse(r.joiner.handleSilent(q))
		return
	case !r.inHistory() && q.Kind.needsHistory():
		fail("this member has no history yet: " + r.reporter.offlineText())
		return
	}
	q.since = r.now
	q.lastAttempt = r.now - transferRetryInterval
	q.history = r.historyID
	r.guard(func() {
		switch q.Kind {
		case RequestTransfer, RequestPolicy, RequestMerge, RequestTime, RequestToken, RequestCompare:
			if q.Kind == RequestPolicy {
				q.change = r.newID()
			}
			if q.Resolve != nil {
				r.cfg.Resolve = q.Resolve
			}
			r.requests.pending = append(r.requests.pending, q)
			r.requests.tick()
		case RequestPlan, RequestRecover:
			r.requests.startRecovery(q, fail)
		case RequestHold:
			r.addResponse(r.leader.hold(q))
		case RequestPreference:
			r.cfg.Preference = q.Preference
			r.hellos.announce()
			r.membersChanged()
			r.addResponse(Response{Request: q})
		case RequestRemove:
			m := &wire.Expel{HistoryID: r.historyID, Peer: q.Peer}
			to, ok := r.reachableLeader()
			switch {
			case !ok:
				fail(r.reporter.offlineText())
				return
			case r.isLeader():
				r.confChanger.onExpel(m)
			default:
				r.send(to, m)
			}
			r.addResponse(Response{Request: q})
		}
	})
}

// startRecovery starts the recovery round for a RequestPlan or RequestRecover, or fails the request.
func (rq *requestQueue) startRecovery(q *Request, fail func(string)) {
	if rq.r.rounds.own != nil {
		fail("a recovery is already in progress")
		return
	}
	if !rq.r.syncRaft() {
		fail("this member has just left its history")
		return
	}
	if rq.dissolution != nil {
		fail("this member is leaving its history: " + rq.dissolution.reason().Text)
		return
	}
	survivors := rq.r.recoverer.survivors()
	if q.Kind == RequestRecover {
		switch ok, _ := rq.view().HasQuorum(); {
		case q.Plan == nil || q.Plan.HistoryID != rq.historyID:
			fail("the plan is for another history")
			return
		case ok || rq.r.online(): // the leader may reach voters that this member cannot
			fail("the group has a quorum")
			return
		case !samePeers(q.Plan.Survivors, survivors, rq.cfg.Self):
			fail("the survivors have changed since the plan was made")
			return
		}
	}
	rq.r.rounds.start(wire.Ordered, survivors, q)
}

// samePeers reports whether the survivors in plan are exactly the given peers plus self.
func samePeers(plan []Survivor, peers []id.PeerID, self id.PeerID) bool {
	if len(plan) != len(peers)+1 {
		return false
	}
	want := map[id.PeerID]bool{self: true}
	for _, p := range peers {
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

func (e *env) addResponse(a Response) { e.out.Responses = append(e.out.Responses, a) }

// tick advances the pending requests.
func (rq *requestQueue) tick() {
	kept := rq.pending[:0]
	for _, q := range rq.pending {
		if response, done := rq.process(q); done {
			rq.addResponse(response)
		} else {
			kept = append(kept, q)
		}
	}
	clear(rq.pending[len(kept):])
	rq.pending = kept
}

// policyChanged records that a policy change was committed.
func (rq *requestQueue) policyChanged(change uint64) {
	for _, q := range rq.pending {
		if q.Kind == RequestPolicy && q.change == change {
			q.committed, rq.ready = true, true
		}
	}
}

// onCompareRound makes the pending requests for a comparison wait for a round that has just reached this member.
func (rq *requestQueue) onCompareRound(round uint64) {
	for _, q := range rq.pending {
		if q.Kind == RequestCompare {
			q.round = round
		}
	}
}

// onCompared records the result of a round.
func (rq *requestQueue) onCompared(result *wire.Comparison) {
	for _, q := range rq.pending {
		if q.Kind == RequestCompare && q.round == result.Round {
			q.Comparison, rq.ready = result, true
		}
	}
}

// process takes the next step of a pending request.
func (rq *requestQueue) process(q *Request) (response Response, done bool) {
	switch q.Kind {
	case RequestPolicy:
		return rq.r.policies.process(q)
	case RequestMerge:
		return rq.r.conflicts.process(q)
	case RequestTime:
		return rq.r.timekeeper.process(q)
	case RequestToken:
		return rq.r.timekeeper.processToken(q)
	case RequestCompare:
		return rq.r.comparer.process(q)
	}
	done, failure := rq.processTransfer(q)
	return Response{Request: q, Failure: failure}, done
}

// processTransfer takes the next step of a leadership transfer.
func (rq *requestQueue) processTransfer(q *Request) (done bool, failure string) {
	if !rq.inHistory() {
		return true, "this member has left its history"
	}
	var to *member.Row
	for _, row := range rq.table.ByPeer(q.Peer) {
		if rq.provenDead(row) == "" {
			to = row
		}
	}
	switch {
	case to == nil:
		return true, "the peer is not a member"
	case rq.lead == to.ID:
		return true, ""
	case !to.Voter:
		return true, "the peer does not vote, so it cannot lead"
	case rq.now-q.since >= rq.r.changeTimeout(transferTimeout):
		if reason := rq.r.reporter.offlineText(); rq.lead == 0 {
			return true, reason
		}
		return true, "leadership transfer timed out: the peer is lagging or unreachable from the leader"
	case rq.now-q.lastAttempt < transferRetryInterval:
		return false, ""
	}
	q.lastAttempt = rq.now
	if rq.isLeader() {
		rq.r.leader.transferTo(to.ID)
	} else if leader, ok := rq.reachableLeader(); ok {
		rq.send(leader, &wire.Transfer{HistoryID: rq.historyID, Member: to.ID})
	}
	return false, ""
}

// failAll fails all pending requests.
func (rq *requestQueue) failAll() {
	const reason = "the group is closed on this node"
	for _, q := range rq.pending {
		rq.addResponse(Response{Request: q, Failure: reason, Outcome: q.outcome(FailedClosed)})
	}
	rq.pending = nil
	rq.r.rounds.failRequest(reason)
}
