package member

import "time"

const (
	// resendInterval is how often a waiter repeats its command while the first waiter does not take a free key.
	resendInterval = maxSilence / 2
	// maxSilence is how long a waiter may send nothing while its key is free.
	maxSilence = 850 * time.Millisecond
	// maxRoundTrip is the largest round trip for which a distant member extends the limit of the silence.
	maxRoundTrip = 800 * time.Millisecond
	// responseMargin is the time that the waiters of a distant member have in addition to its round trip.
	responseMargin = 250 * time.Millisecond
	// reconnectGrace limits how long waiters have to return after an outage. It is the longest backoff between two dials of a link.
	reconnectGrace = 15 * time.Second
	// minOutage distinguishes an outage from the time that a new member needs to join.
	minOutage = 2 * time.Second
)

// verdict is how a member treats a waiter that blocks one of its callers; see docs/decisions/0047-waiters.md.
type verdict uint8

const (
	keepWaiter   verdict = iota // cancel the probes, so that the replicas cannot remove the waiter
	probeWaiter                 // let the replicas remove the waiter once its probe has expired
	removeWaiter                // remove the waiter with a command
)

// waiterFacts is what a member knows about a waiter and the caller that it blocks.
type waiterFacts struct {
	silent   time.Duration // how long the key has been free without a command or a heartbeat of the waiter
	probed   time.Duration // the age of the waiter's outstanding probe
	limit    time.Duration // maxSilence, extended for slow links and disks
	tries    bool          // the caller does not wait for the lock
	running  bool          // the waiter is an Update or a Tx of this node
	removals int           // how often this member has removed the waiter, if it is an Update or a Tx
	outage   time.Duration // how long both the waiter and the caller of a lock have waited for a quorum
	online   time.Duration // the time since that outage
	left     time.Duration // the time until the caller's deadline, or zero if it has none
}

// judgeWaiter decides whether a waiter keeps its turn.
func judgeWaiter(w waiterFacts) verdict {
	// An Update or a Tx that has returned after a removal is alive, but its function is slow. It gets 16 times the limit, and four times
	// as much after each further removal, so that any function finishes eventually.
	withinExtendedLimit := w.removals > 0 && w.silent>>(2+2*w.removals) < w.limit
	slow := w.running || withinExtendedLimit
	// The backoff between dials grows during an outage, so a waiter needs longer to return after a longer one.
	mayBeReconnecting := w.outage > minOutage && w.online < min(reconnectGrace, w.outage/2)
	// The caller spends at most half of the time that it had when the outage ended on such a waiter.
	callerCanWait := w.left == 0 || w.left > w.online
	switch {
	case mayBeReconnecting && callerCanWait:
		return keepWaiter
	case !slow && w.silent >= w.limit:
		return removeWaiter
	case slow && w.silent >= w.limit-resendInterval, w.probed >= w.limit, w.tries:
		return probeWaiter
	default:
		return keepWaiter
	}
}
