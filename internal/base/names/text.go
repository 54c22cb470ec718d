// Package names handles the display names of peers, tags, streams and groups. It defines which names are valid, stores
// the names of peers, and formats peers for logs, errors and status. Names are for display only; comparisons use ids.
package names

import (
	"strings"
	"unicode/utf8"
)

// Max is the maximum length of a name in bytes.
const Max = 64

const ellipsis = "…"

// Clean converts text to a valid name: one line of UTF-8 without control or invisible characters, truncated to [Max]
// bytes. A valid name is returned unchanged.
func Clean(text string) string { return Line(text, Max) }

// Line is like [Clean] with a different limit in bytes, for longer strings such as messages.
func Line(text string, limit int) string {
	if len(text) <= limit && isClean(text) {
		return text
	}
	text = text[:min(len(text), 4*limit)] // bounds the work; this may split a character
	text = strings.Trim(strings.Map(func(r rune) rune {
		if !isAllowed(r) {
			return ' '
		}
		return r
	}, text), " ")
	if len(text) <= limit {
		return text
	}
	end := limit - len(ellipsis)
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return strings.TrimRight(text[:end], " ") + ellipsis
}

// Valid reports whether text needs no cleaning. The empty string is valid and means no name.
func Valid(text string) bool { return len(text) <= Max && isClean(text) }

func isClean(text string) bool {
	for _, r := range text {
		if !isAllowed(r) {
			return false
		}
	}
	return !strings.HasPrefix(text, " ") && !strings.HasSuffix(text, " ")
}

// isAllowed reports whether a name may contain r. The rule is part of the wire format, so it must not depend on the
// tables of a Unicode version.
func isAllowed(r rune) bool {
	switch {
	case r < 0x20, r >= 0x7f && r < 0xa0, // control characters, including ESC and newline
		r == utf8.RuneError,
		r == 0xad, r == 0x61c, r == 0x180e, r == 0xfeff, // soft hyphen and zero-width marks
		r >= 0x200b && r <= 0x200f, r >= 0x2028 && r <= 0x202e, // zero-width, line separator and direction marks
		r >= 0x2060 && r <= 0x206f,
		r >= 0xfff0 && r <= 0xffff,
		r >= 0xe0000: // invisible tags, private use
		return false
	}
	return true
}
