// Package tokentext parses files with static access tokens, and distinguishes tokens and their ids from the text that
// operators write around them.
package tokentext

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// LooksRandom reports whether s changes between letters and digits, or from lower to upper case, more often than names do.
func LooksRandom(s string) bool {
	changes, previous := 0, ' '
	for _, r := range s {
		if unicode.IsLetter(previous) && unicode.IsDigit(r) || unicode.IsDigit(previous) && unicode.IsLetter(r) ||
			unicode.IsLower(previous) && unicode.IsUpper(r) {
			changes++
		}
		previous = r
	}
	return changes >= max(4, len(s)/6)
}

const (
	title  = `[\pL\d _./()@-]+`
	secret = `["']?[\w+/.~-]{16,}=*["']?`
)

// heading matches "title:", "--title--", "[title]", "//title", ";title" and a variable without a value.
var heading = regexp.MustCompile(`^(#*` + title + `:|[-=*~#]{2,}` + title + `[-=*~#]{2,}|\[` + title + `\]|(//|;)` + title +
	`|(export )?[A-Z]+(_[A-Z]+)+=)$`)

// base64Token matches Base64 that starts like a comment.
var base64Token = regexp.MustCompile(`^//([A-Za-z\d/]{4}){5,}[A-Za-z\d/]{2}$`)

// isLayout reports whether a line is a heading or a separator, which anyone can guess.
func isLayout(line string) bool {
	if strings.ContainsFunc(line, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
		return heading.MatchString(line) && !LooksRandom(line) && (!base64Token.MatchString(line) || line == strings.ToLower(line))
	}
	distinct := slices.Compact(slices.Sorted(slices.Values([]rune(line))))
	return len(line) >= 3 && len(distinct) <= 4
}

var mistakes = []struct {
	pattern *regexp.Regexp
	text    string
}{
	{regexp.MustCompile(`(?i)^(authorization: *)?bearer\s`), `starts with "Bearer"`},
	{regexp.MustCompile(`\s(#|//)`), "ends with a comment"},
	{regexp.MustCompile(`^((export |set |\$env:)?[\w.-]+ *= *` + secret + `$|(export )?[A-Z_]{5,}=[^=])`), "has the form NAME=TOKEN"},
	{regexp.MustCompile(`^` + secret + `([,;]\s*` + secret + `)+$`), "looks like several tokens on one line"},
	{regexp.MustCompile(`^` + secret + `([,;]?[ \t]|[,;]$)|[ \t]` + secret + `$`), "looks like a token with other text"},
	{regexp.MustCompile("^[\"'`“‘]" + secret + "[\"'`”’]$"), "is enclosed in quotes"},
	{regexp.MustCompile(`[\x00-\x08\x0e-\x1f]`), "contains control characters"},
}

// Mistake describes the text that was probably included in a token by accident, or returns "". The result follows the words
// "the token" in a sentence, and reveals no part of the token.
func Mistake(token string) string {
	const maxBytes = 4 << 10 // limits the work for an unauthenticated request
	for _, m := range mistakes {
		if len(token) <= maxBytes && m.pattern.MatchString(token) {
			return m.text
		}
	}
	return ""
}
