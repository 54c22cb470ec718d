package overlay

import "time"

// Delays before an unresponsive contact is logged.
const (
	// logDelay is the default delay. Nodes that start together often miss each other at first.
	logDelay = 3 * time.Second
	// logDelayLong applies to a contact that may be restarting, and to a name that does not resolve.
	logDelayLong = time.Minute
	// logRepeatInterval is the time before the same failure is logged again.
	logRepeatInterval = time.Hour
)

// LogThrottle decides when to log that a contact is unreachable.
type LogThrottle struct {
	// since is the time of the first failure, and loggedAt is the time of the last log message.
	since, loggedAt time.Time
	// reason is the reason given in the last log message.
	reason string
	// reachedBefore is true if the contact has been reached at least once.
	reachedBefore bool
	// unresolved is true if the name does not resolve, which is normal before its host has started.
	unresolved bool
}

// allow reports whether to log a failure. A failure with a reason is logged immediately. An empty reason means no
// response, which is logged only if it persists.
func (t *LogThrottle) allow(reason string, now time.Time) bool {
	if t.since.IsZero() {
		t.since = now
	}
	delay := logDelay
	if t.reachedBefore || t.unresolved {
		delay = logDelayLong
	}
	if reason == "" && now.Sub(t.since) < delay || !t.loggedAt.IsZero() && reason == t.reason && now.Sub(t.loggedAt) < logRepeatInterval {
		return false
	}
	t.loggedAt, t.reason = now, reason
	return true
}

// reset clears the failure state after the contact was reached.
func (t *LogThrottle) reset() { *t = LogThrottle{reachedBefore: true} }
