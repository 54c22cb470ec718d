// Package input normalizes text that users type, paste or save. A name, a secret or a file has the same meaning
// regardless of what a shell, an editor or an operating system has added to it. docs/reference/network.md lists the rules.
package input

import (
	"errors"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// Text returns the canonical form of a name: valid UTF-8 in Unicode normalization form C, without leading or trailing
// white space and without zero-width characters. Text is idempotent.
//
// Data that [Decode] rejects, such as a random key, is returned unchanged. See [CheckName].
func Text(s string) string {
	if isPlainASCII(s) {
		return s
	}
	t, ok := decode(s)
	if !ok {
		return s
	}
	t = newlines.Replace(strings.Map(normalizeRune, t))
	return strings.TrimFunc(norm.NFC.String(t), isPadding)
}

var newlines = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Setting is like [Text], and also removes enclosing quotes. It is meant for environment variables and secrets: shells
// remove such quotes, but Docker's --env-file does not.
func Setting(s string) string {
	for {
		t := Text(s)
		if n := len(t); n > 1 && t[0] == t[n-1] && (t[0] == '"' || t[0] == '\'') {
			t = t[1 : n-1]
		}
		if t == s {
			return s
		}
		s = t
	}
}

// isPlainASCII reports whether s is printable ASCII without leading or trailing spaces, which is the common case.
func isPlainASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return s == "" || s[0] != ' ' && s[len(s)-1] != ' '
}

// normalizeRune maps all kinds of spaces to the ASCII space and removes zero-width characters. It keeps joiners, which
// Persian and emoji need.
func normalizeRune(r rune) rune {
	switch {
	case unicode.Is(unicode.Zs, r):
		return ' '
	case r == 0xad, r == 0x200b, r == 0x200e, r == 0x200f, r >= 0x202a && r <= 0x202e, r == 0x2060, r >= 0x2066 && r <= 0x2069, r == 0xfeff:
		return -1
	}
	return r
}

// isPadding reports whether r is trimmed from the start and end of a string.
func isPadding(r rune) bool { return r == 0 || unicode.IsSpace(r) }

// decode converts s to UTF-8. It returns false for binary data, including data that only starts like UTF-16.
func decode(s string) (string, bool) {
	if utf8.ValidString(s) {
		return s, true
	}
	b, err := Decode([]byte(s))
	return string(b), err == nil && !strings.ContainsRune(string(b), utf8.RuneError)
}

// CheckName rejects a name or a secret that looks like Windows-1252. Stores of v0.3 to v0.14 derive ids from the UTF-8 form
// of exactly these strings, so using their bytes would open an empty group instead of the stored one. The ids of all other
// strings that are not UTF-8 derive from their bytes. The error does not contain s.
func CheckName(s string) error {
	if _, ok := decode(s); ok {
		return nil
	}
	common := 0
	for _, b := range []byte(s) {
		switch r := rune(b); {
		case r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsSpace(r)):
			common++
		case r < ' ', strings.IndexByte("\x7f\x81\x8d\x8f\x90\x9d", b) >= 0: // control characters and unassigned bytes
			return nil
		}
	}
	if 2*common < len(s) {
		return nil
	}
	return errors.New(`the text is not UTF-8; convert it with "iconv -f WINDOWS-1252 -t UTF-8", which keeps the ids of stored data`)
}
