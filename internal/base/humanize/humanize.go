// Package humanize formats numbers and times for terminal output, errors, logs and status messages.
package humanize

import (
	"fmt"
	"math/big"
	"strings"
	"time"

	gohumanize "github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// Count formats a number with the singular or plural of a noun: "1 member", "12,345 commands".
func Count[N ~int | ~int64 | ~uint64](n N, noun string) string {
	return Number(n) + " " + english.PluralWord(int(min(uint64(n), 2)), noun, "")
}

// Number formats a number with thousands separators.
func Number[N ~int | ~int64 | ~uint64](n N) string {
	if n < 0 {
		return gohumanize.Comma(int64(n))
	}
	return gohumanize.BigComma(new(big.Int).SetUint64(uint64(n)))
}

// Timestamp formats a time in UTC, because the reader may be in another time zone: "2030-01-02 15:04:05 UTC". The web
// page converts this format to the reader's time zone.
func Timestamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// Duration formats a duration with limited precision. Below one second it uses milliseconds. Otherwise it uses the
// largest nonzero unit of days, hours, minutes and seconds, followed by the next smaller unit unless that is zero.
func Duration(d time.Duration) string {
	d = max(0, d)
	if d < time.Second {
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

// Truncate limits text to a size in bytes. It marks a truncated text, and does not split a character.
func Truncate(text string, limit int) string {
	const mark = " (truncated)"
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len(mark)], "") + mark
}
