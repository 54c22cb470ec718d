package input

import (
	"errors"
	"fmt"
	"strings"
)

// Tokens returns the access tokens of a file, one per line. It skips blank lines and lines that start with "# ". It fails if
// there is no token, or if a line has fewer than minLength bytes or could be an error message, which anyone can guess.
func Tokens(text string, minLength int) (tokens []string, err error) {
	for line := range strings.Lines(Text(text)) {
		switch line = Setting(line); {
		case line == "", line == "#", strings.HasPrefix(line, "# "):
		case len(line) < minLength:
			return nil, fmt.Errorf("a token has %d characters, want at least %d", len(line), minLength)
		case strings.ContainsFunc(line, isPadding), strings.ContainsAny(line[:1], "<{["):
			return nil, errors.New("a line has spaces or starts like HTML or JSON, want one token per line")
		default:
			tokens = append(tokens, line)
		}
	}
	if tokens == nil {
		return nil, errors.New("it has no token")
	}
	return tokens, nil
}
