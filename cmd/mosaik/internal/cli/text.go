package cli

import (
	"fmt"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// SanitizeRune replaces unprintable characters, which could control a terminal.
func SanitizeRune(r rune) rune {
	if unicode.IsPrint(r) || r == ' ' {
		return r
	}
	return unicode.ReplacementChar
}

// ParseSize parses the value of a flag that is a number of bytes. It returns nil for an empty value.
func ParseSize(flag, text string) (*int64, error) {
	if text == "" {
		return nil, nil
	}
	bytes, err := input.Size(text)
	if err != nil {
		return nil, fmt.Errorf("--%s: %w", flag, err)
	}
	return &bytes, nil
}
