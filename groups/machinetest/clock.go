package machinetest

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

const day = 24 * time.Hour

// inBubble reports whether the caller is in a synctest bubble, where times have no monotonic clock reading.
func inBubble() bool { return !strings.Contains(time.Now().String(), " m=") }

// startTime returns the group time before the first command. In a bubble, the wall clock later passes the deadlines that
// a state machine derives from this time. Outside a bubble, this time cannot be mistaken for the wall clock.
func startTime() time.Time {
	if inBubble() {
		return time.Now().UTC()
	}
	return time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)
}

// clockStep returns how long to sleep to change the wall clock. In a bubble, the step changes every unit of the time.
func clockStep() time.Duration {
	const step = day + 13*time.Hour + time.Minute + time.Second + time.Millisecond + time.Microsecond + time.Nanosecond
	switch {
	case !inBubble():
		return 5 * time.Millisecond
	case time.Now().Year() >= 2200: // the clock of a bubble overflows in 2262
		return step
	}
	return 399*day + step
}

// showsClock reports whether the outputs seem to contain a reading of the real clock that is not from the inputs. This
// can be a coincidence, so it is never a failure by itself.
func (c *checker) showsClock(outputs ...string) bool {
	return !inBubble() && slices.ContainsFunc(outputs, hasTimestamp) &&
		!slices.ContainsFunc(c.commands, hasTimestamp) && !slices.ContainsFunc(c.queries, hasTimestamp)
}

// hasTimestamp reports whether text contains today's date, or a Unix time within a month of now in seconds,
// milliseconds, microseconds or nanoseconds.
func hasTimestamp(text string) bool {
	now := time.Now()
	for digits := range strings.FieldsFuncSeq(text, func(r rune) bool { return r < '0' || r > '9' }) {
		switch len(digits) {
		case 10, 13, 16, 19:
			seconds, _ := strconv.ParseInt(digits[:10], 10, 64)
			if now.Sub(time.Unix(seconds, 0)).Abs() <= 31*day {
				return true
			}
		}
	}
	return strings.Contains(text, now.Format(time.DateOnly)) || strings.Contains(text, now.UTC().Format(time.DateOnly))
}
