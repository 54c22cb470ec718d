// Package input normalizes text that users type, paste or save. A name, a secret or a file has the same meaning
// regardless of what a shell, an editor or an operating system has added to it. docs/reference/network.md lists the rules.
package input

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// Text returns the canonical form of a name: valid UTF-8 in Unicode normalization form C, without leading or trailing
// white space and without zero-width characters. Text is idempotent.
//
// Binary data, such as a random key, is returned unchanged.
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

// decode converts a name or a secret to UTF-8. It returns false for binary data.
//
// Stored ids derive from the result, so it must never change. That is the only reason to recognize Windows-1252, which
// [Decode] rejects in files.
func decode(s string) (string, bool) {
	if utf8.ValidString(s) {
		return s, true
	}
	if text, err := Decode([]byte(s)); err == nil && !strings.ContainsRune(string(text), utf8.RuneError) {
		return string(text), true
	}
	t := make([]rune, len(s))
	for i := range t {
		t[i] = windows1252(s[i])
	}
	return string(t), isPlausibleText(string(t))
}

// windows1252 decodes a Windows-1252 byte. It returns [utf8.RuneError] for unassigned bytes. Only 32 bytes differ from
// Unicode, and the tables of golang.org/x/text would add 90 KiB to every program.
func windows1252(b byte) rune {
	if b < 0x80 || b > 0x9f {
		return rune(b)
	}
	return [32]rune{
		'€', utf8.RuneError, '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', utf8.RuneError, 'Ž', utf8.RuneError,
		utf8.RuneError, '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', utf8.RuneError, 'ž', 'Ÿ',
	}[b-0x80]
}

// isPlausibleText reports whether a string that was decoded as Windows-1252 is likely to be text: it has no control
// characters, and at least half of it consists of ASCII letters, digits and spaces. About one random 32-byte key in
// 10,000 passes this test.
func isPlausibleText(s string) bool {
	common, all := 0, 0
	for _, r := range s {
		if r == utf8.RuneError || unicode.IsControl(r) && !unicode.IsSpace(r) {
			return false
		}
		all++
		if r < utf8.RuneSelf && (unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsSpace(r)) {
			common++
		}
	}
	return 2*common >= all
}
