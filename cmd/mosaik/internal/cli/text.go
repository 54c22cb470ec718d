package cli

import (
	"fmt"
	"math"
	"unicode"

	"github.com/dustin/go-humanize"

	"github.com/mosaik-go/mosaik/internal/input"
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
	bytes, err := humanize.ParseBytes(input.Setting(text))
	if err != nil || bytes > math.MaxInt64 {
		return nil, fmt.Errorf("--%s: %q is not a size such as 512MiB or 2GB", flag, text)
	}
	return new(int64(bytes)), nil
}
