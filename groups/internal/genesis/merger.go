package genesis

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Intervals and timeouts of a merge.
const (
	// resendInterval is the delay before a request without a response is sent again.
	resendInterval = 250 * time.Millisecond
	// resendCallsInterval replaces resendInterval for messages with calls. Such a message can take this long on a slow
	// link, and a copy would queue behind it.
	resendCallsInterval = time.Second
	// transitFactor multiplies the time that calls were in transit, because the target may replicate them over links that
	// are as slow.
	transitFactor = 4
	// An attempt is aborted after minStallTimeout without progress. The timeout doubles after each abort.
	minStallTimeout = 2 * time.Second
	maxStallTimeout = 16 * time.Second
	// The backoff between attempts doubles from minBackoff to maxBackoff, and has jitter.
	minBackoff = 500 * time.Millisecond
	maxBackoff = 8 * time.Second
)

// Rival is a history that the local history may merge into now, and whose leader is reachable.
type Rival struct {
	Key
	Frozen bool
}

// View is the input for a leader's decision.
type View struct {
	Now        time.Duration
	MergeState *MergeState // state as of the commit index
	Busy       bool        // a merge entry is in the log but not yet committed
	Rivals     []Rival
	Random     func(n int64) int64 // returns a random number in [0, n)

	ResponseDelay time.Duration // time that round trips may add to a response of the target
	Transferring  bool          // a large message to the target is in transit
}

// Step is the leader's next step in a merge.
type Step uint8

const (
	DoNothing       Step = iota
	DoFreeze             // propose a Freeze entry for Target
	DoThaw               // propose a Thaw entry
	DoDissolve           // propose a Dissolve entry
	RequestAbsorb        // ask Target to absorb this history
	RequestFinalize      // ask Target to finalize the merge
	SendPending          // send calls to Target, starting at position At
)

// Action is a Step with its parameters.
type Action struct {
	Step    Step
	Target  ID
	Attempt uint64
	At      uint64
}

type stage uint8

const (
	requesting stage = iota
	sending
	finalizing
	dissolving
)

// Merger is the volatile state of the leader of a losing history. A new leader starts with the zero value and repeats
// the requests, which costs only time.
type Merger struct {
	attempt      uint64 // number of the attempt that the other fields describe
	stage        stage
	target       ID
	lastProgress time.Duration // time of the last progress
	lastSent     time.Duration // time of the last request
	transit      time.Duration // longest time that a message with calls was in transit since the last progress
	requested    bool          // a request was sent since the last progress
	nextCall     uint64        // position of the next call to send
	aborting     bool          // the attempt must be aborted
	aborts       int           // number of consecutive aborted attempts
	backoffUntil time.Duration // end of the backoff
	committed    map[ID]uint64 // number of calls that each target has committed; kept across attempts
}

// Next returns the leader's next action.
func (m *Merger) Next(v *View) Action {
	if v.MergeState.Phase == Active {
		return m.nextWhileActive(v)
	}
	if v.MergeState.Phase != Frozen || v.Busy {
		return Action{}
	}
	l := v.MergeState
	if m.attempt != l.Attempt || m.target != l.Into {
		m.startAttempt(l.Attempt, l.Into, v.Now)
	}
	act := Action{Target: l.Into, Attempt: l.Attempt}
	if v.Transferring && m.stage == sending && m.requested {
		m.transit = max(m.transit, v.Now-m.lastSent)
	}
	delay := v.ResponseDelay + transitFactor*m.transit
	if m.aborting || v.Now-m.lastProgress >= min(minStallTimeout<<min(m.aborts, 8), maxStallTimeout)+2*delay {
		m.aborting = true
		act.Step = DoThaw
		return act
	}
	if m.stage == dissolving {
		act.Step = DoDissolve
		return act
	}
	interval := resendInterval
	if m.stage == sending {
		interval = resendCallsInterval + delay
	}
	if m.requested && v.Now-m.lastSent < interval {
		return Action{}
	}
	m.requested, m.lastSent = true, v.Now
	switch m.stage {
	case requesting:
		act.Step = RequestAbsorb
	case sending:
		act.Step, act.At = SendPending, m.nextCall
	case finalizing:
		act.Step = RequestFinalize
	}
	return act
}

func (m *Merger) nextWhileActive(v *View) Action {
	if m.aborting { // the Thaw entry is committed
		m.aborting = false
		m.aborts++
		backoff := min(minBackoff<<min(m.aborts-1, 8), maxBackoff)
		m.backoffUntil = v.Now + backoff/2 + time.Duration(v.Random(int64(backoff)))
	}
	if v.Busy || v.Now < m.backoffUntil || len(v.Rivals) == 0 {
		return Action{}
	}
	best := v.Rivals[0]
	for _, r := range v.Rivals[1:] {
		if r.Outranks(best.Key) {
			best = r
		}
	}
	if best.Frozen {
		return Action{}
	}
	return Action{Step: DoFreeze, Target: best.Key.ID, Attempt: v.MergeState.Attempt + 1}
}

func (m *Merger) startAttempt(attempt uint64, target ID, now time.Duration) {
	m.attempt = attempt
	m.target = target
	m.progress(now, requesting)
	m.aborting = false
}

// progress records progress and sets the stage.
func (m *Merger) progress(now time.Duration, s stage) {
	m.stage = s
	m.transit = 0
	m.lastProgress = now
	m.requested = false
}

// isCurrent reports whether a response belongs to the attempt in progress.
func (m *Merger) isCurrent(of ID, attempt uint64, l *MergeState) bool {
	return l.Phase == Frozen && of == l.Into && attempt == l.Attempt && attempt == m.attempt && of == m.target && !m.aborting
}

// HandleVerdict handles the response to RequestAbsorb or RequestFinalize.
func (m *Merger) HandleVerdict(now time.Duration, l *MergeState, own ID, x *wire.Verdict) {
	if !m.isCurrent(x.Of, x.Attempt, l) {
		return
	}
	switch x.Verdict {
	case wire.Granted:
		if m.stage == requesting {
			m.nextCall = m.committed[x.Of]
			m.progress(now, sending)
		}
	case wire.Booked:
		if m.stage == finalizing {
			m.progress(now, dissolving)
		}
	case wire.Busy:
		mine := l.Key
		mine.ID = own
		if mine.Outranks(Key{Forced: x.Forced, Commands: x.Commands, ID: x.Of}) {
			m.aborting = true
		}
	case wire.Moved:
		m.aborting = true
	}
}

// HandleReproposed records that the target has committed the calls before position at. last means that no calls remain.
func (m *Merger) HandleReproposed(now time.Duration, l *MergeState, of ID, attempt, at uint64, last bool) {
	if !m.isCurrent(of, attempt, l) || m.stage != sending || at < m.nextCall {
		return
	}
	if m.committed == nil {
		m.committed = make(map[ID]uint64)
	}
	m.nextCall, m.committed[of] = at, at
	if last {
		m.progress(now, finalizing)
	} else {
		m.progress(now, sending)
	}
}

// HandleAudited records the response to a request that the leader has sent instead of RequestFinalize.
func (m *Merger) HandleAudited(now time.Duration) {
	if m.stage == finalizing {
		m.progress(now, finalizing)
	}
}

// Abort aborts the attempt in progress.
func (m *Merger) Abort() { m.aborting = true }

// HandleAbsorb decides how a history with the committed state l responds to a request to absorb another history. It
// returns either a verdict or an entry that must be committed first. Both results are nil if the request is stale or
// the history is fenced.
func HandleAbsorb(l *MergeState, own ID, x *wire.Absorb) (*wire.Verdict, *Entry) {
	v := &wire.Verdict{HistoryID: x.From, Of: own, Attempt: x.Attempt}
	switch {
	case l.Phase == Dissolved:
		v.Verdict = wire.Moved
		v.Into = l.Into
		v.Lost = l.Key.Compacted
	case l.Phase == Fenced:
		return nil, nil
	case l.Phase == Frozen:
		v.Verdict = wire.Busy
		v.Forced = l.Key.Forced
		v.Commands = l.Key.Commands
	case x.Attempt < l.Grant(x.From):
		return nil, nil
	case x.Attempt > l.Grant(x.From):
		if x.Done {
			return nil, nil
		}
		return nil, &Entry{Kind: Absorb, Other: x.From, Attempt: x.Attempt}
	case !x.Done:
		v.Verdict = wire.Granted
	case !l.Finalized(x.From, x.Attempt):
		return nil, &Entry{Kind: Absorb, Other: x.From, Attempt: x.Attempt, Finalized: true, Commands: x.Commands, Lost: x.Lost}
	default:
		v.Verdict = wire.Booked
	}
	return v, nil
}
