package names

import (
	"strings"
	"testing"
)

var (
	tracebacks = []string{
		"    at main.f (f.go:1)",
		"  File \"f.py\", line 1, in f\n    raise E from e\nCaused by Declined: card",
		"Caused by OSError",
		"    at JSON.parse (<anonymous>)\n    at file:///f.mjs:1:2\ncaused by text",
		"send@https://shop.example/f.js:1:2",
	}
	plainMessages = []string{
		"", "first\nsecond", "first\n", "expected\n    at least 3 items", "declined\nCaused by the bank", "no route\nroot@db:22",
		"missing\n  File \"a.csv\"", "exit 1\n    at f (f.js:1:2)\nNode.js v22",
		"Traceback (most recent call last):\n  File \"f.py\", line 1, in f\nOSError",
	}
)

func TestParseFailureOfEarlierReleases(t *testing.T) {
	t.Parallel()
	truncated := strings.Repeat("    at f (f.js:1:2)\n", 51) + "  "
	for _, traceback := range append(tracebacks, truncated) {
		if got := ParseFailure("x\n" + traceback); got != (Failure{"x", traceback}) {
			t.Errorf("got %#v, want the traceback %q", got, traceback)
		}
	}
	for _, message := range plainMessages {
		if got := ParseFailure(message); got != (Failure{Message: message}) {
			t.Errorf("got %#v, want the message %q", got, message)
		}
	}
}

func TestEncodeFailure(t *testing.T) {
	t.Parallel()
	large := strings.Repeat("é", MaxFailureSize/2)
	for _, message := range append(plainMessages, "x", "x\n"+tracebacks[0], "x"+failureSeparator+"y", large[24:], large) {
		for _, traceback := range append(tracebacks, "", "any text", large) {
			text := Failure{message, traceback}.Encode()
			want := Failure{message, truncate(traceback, max(MaxFailureSize-len(message)-len(failureSeparator), 0))}
			if got := ParseFailure(text); got != want || len(text) > MaxFailureSize {
				t.Errorf("got %#v from %d bytes, want %#v", got, len(text), want)
			}
		}
	}
}
