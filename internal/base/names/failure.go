package names

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Failure describes a failed attempt of a job. A collection stores both fields as one text; see [Failure.Encode].
type Failure struct{ Message, Traceback string }

// Error returns the message.
func (f Failure) Error() string { return f.Message }

const (
	// MaxFailureSize limits an encoded [Failure], in bytes.
	MaxFailureSize = 1024
	// failureSeparator ends a message whose end [ParseFailure] could not find otherwise.
	failureSeparator = "\n\x1e"
)

var (
	// tracebackLine matches each line of a traceback from a Go, Python or JavaScript pool.
	tracebackLine = regexp.MustCompile(`^(    |  File "|[Cc]aused by |[^@]*@.*:\d+$)`)
	// tracebackEvidence matches a line that is unlikely to be part of a message.
	tracebackEvidence = regexp.MustCompile(`^(    at (.*:\d+|.* \(.*\))$|  File ".*", line \d+, in |[^@]*@.*:\d+:\d+$|` +
		`[Cc]aused by [\w.]*(Error|Exception)\b)`)
)

// Encode returns the text that a collection stores. It truncates the traceback to the space that the message leaves.
// The text has a separator only if ParseFailure needs it.
func (f Failure) Encode() string {
	const room = MaxFailureSize - len(failureSeparator)
	f.Traceback = truncate(strings.ReplaceAll(f.Traceback, failureSeparator[1:], ""), max(room-len(f.Message), 0))
	text := f.Message
	if f.Traceback != "" {
		text += "\n" + f.Traceback
	}
	if len(text) <= MaxFailureSize && ParseFailure(text) == f {
		return text
	}
	return truncate(f.Message, room) + failureSeparator + f.Traceback
}

// ParseFailure is the inverse of [Failure.Encode]. It also accepts the form without a separator: a message of one line, followed
// only by stack frames and causes. Any other text is a message without a traceback.
func ParseFailure(text string) Failure {
	if i := strings.LastIndex(text, failureSeparator); i >= 0 {
		return Failure{text[:i], text[i+len(failureSeparator):]}
	}
	message, rest, ok := strings.Cut(text, "\n")
	// If Python has formatted the traceback itself, the message follows it.
	if !ok || strings.HasPrefix(message, "Traceback ") {
		return Failure{Message: text}
	}
	lines := strings.Split(rest, "\n")
	if len(lines) > 1 && len(text) > MaxFailureSize-utf8.UTFMax {
		lines = lines[:len(lines)-1] // It may be truncated.
	}
	isOther := func(line string) bool { return !tracebackLine.MatchString(line) }
	if slices.ContainsFunc(lines, isOther) || !slices.ContainsFunc(lines, tracebackEvidence.MatchString) {
		return Failure{Message: text}
	}
	return Failure{message, rest}
}

// truncate returns at most size bytes of text, as valid UTF-8.
func truncate(text string, size int) string {
	return strings.ToValidUTF8(text[:min(len(text), size)], "")
}
