// Package humanize puts numbers and times into the texts that people read: on a terminal, in errors, in logs and in Status.
package humanize

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Count returns a number with a noun that fits it: "1 member", "12,345 commands".
func Count[N ~int | ~int64 | ~uint64](n N, noun string) string {
	if n != 1 {
		stem, y := strings.CutSuffix(noun, "y")
		if y && !strings.ContainsAny(stem[len(stem)-1:], "aeiou") {
			noun = stem + "ies"
		} else {
			noun += "s"
		}
	}
	return Number(n) + " " + noun
}

// Number returns a number with commas between thousands.
func Number[N ~int | ~int64 | ~uint64](n N) string {
	s, sign := strconv.FormatInt(int64(n), 10), ""
	if n > 0 {
		s = strconv.FormatUint(uint64(n), 10)
	} else if n < 0 {
		s, sign = s[1:], "-"
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return sign + s
}

// Moment returns when something was, for texts that travel to readers in other time zones: "2030-01-02 15:04:05 UTC". The web
// page shows it in the time zone of its reader.
func Moment(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// Span returns a time as long as a person wants to know it: milliseconds below a second, and otherwise the two largest
// of days, hours, minutes and seconds, without one that is zero.
func Span(d time.Duration) string {
	if d = max(0, d); d < time.Second {
		if ms := d.Round(time.Millisecond).Milliseconds(); ms > 0 && ms < 1000 {
			return fmt.Sprintf("%dms", ms)
		}
	}
	seconds := int64(d.Round(time.Second) / time.Second)
	units := []struct {
		name string
		long int64
	}{{"d", 24 * 60 * 60}, {"h", 60 * 60}, {"m", 60}, {"s", 1}}
	for i, u := range units {
		if seconds < u.long {
			continue
		}
		text := fmt.Sprintf("%d%s", seconds/u.long, u.name)
		if i+1 < len(units) {
			if next := seconds % u.long / units[i+1].long; next > 0 {
				text += fmt.Sprintf(" %d%s", next, units[i+1].name)
			}
		}
		return text
	}
	return "0s"
}
