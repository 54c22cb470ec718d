package overload

import "time"

// seriesTimeouts is the longest gap within a series of late calls, as a multiple of their timeout. The gaps are long if many
// nodes share a small excess.
const seriesTimeouts = 4

// Call holds the times of a call on the monotonic clock of its queue.
type Call struct {
	Deadline time.Duration
	Timeout  time.Duration // from its arrival until Deadline; zero if the call has no deadline
	Started  time.Duration // when it left the queue
}

// Detector decides which calls are too late to leave a queue. No call is too late until calls have kept missing their
// deadlines, so a burst or a pause changes nothing. The zero value is ready for use. It is not safe for concurrent use.
type Detector struct {
	latency  time.Duration // recent peak of the time from the start of a call until its result
	measured time.Duration // when latency was set

	firstMiss time.Duration // start of the current series of missed deadlines
	until     time.Duration // end of that series, unless another call is late
	sustained bool
}

// Served records that a call has its result.
func (d *Detector) Served(now time.Duration, c Call) {
	if latency := now - c.Started; latency >= d.latency || now-d.measured > 2*latency {
		d.latency, d.measured = latency, now
	}
}

// Missed records that a call has missed its deadline during a backlog.
func (d *Detector) Missed(now time.Duration, c Call) {
	if now >= d.until {
		d.firstMiss, d.sustained = now, false
	}
	d.until = max(d.until, now+seriesTimeouts*c.Timeout)
	d.sustained = d.sustained || c.Started > d.firstMiss+c.Timeout/4
	if d.latency < now-c.Started {
		d.Served(now, c) // a lower bound
	}
}

// Overloaded reports whether calls keep being late.
func (d *Detector) Overloaded(now time.Duration) bool { return d.sustained && now < d.until }

// Skip reports whether a waiting call has too little time left, so that the next call should take its place.
func (d *Detector) Skip(now time.Duration, c Call) bool {
	needed := min(2*d.latency, c.Timeout-c.Timeout/10)
	if c.Timeout == 0 || !d.Overloaded(now) || c.Deadline-now >= needed {
		return false
	}
	d.until = max(d.until, now+seriesTimeouts*c.Timeout)
	return true
}

// Upkeep is true for a call that renews or ends earlier work, such as a lease. Such a call does not wait behind other calls,
// because its delay would waste that work.
type Upkeep bool

// Classifier is implemented by the state machines of this module that have upkeep commands.
type Classifier[C any] interface {
	// IsUpkeep classifies the first command of a call. It must not read the state.
	IsUpkeep(*C) Upkeep
}
