package input

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

// Tokens returns the access tokens of a file, one per line. It skips blank lines and lines that start with "#". It fails if
// there is no token, or if a line has fewer than minLength bytes or could be an error message, which anyone can guess.
func Tokens(text string, minLength int) (tokens []string, err error) {
	for line := range strings.Lines(Text(text)) {
		switch line = Setting(line); {
		case line == "", line[0] == '#':
		case len(line) < minLength:
			return nil, fmt.Errorf("the token has %d characters, want at least %d", len(line), minLength)
		case strings.ContainsFunc(line, isPadding), strings.ContainsAny(line[:1], "<{["):
			return nil, errors.New("a line has spaces or starts like HTML or JSON, want one token or one comment per line")
		default:
			tokens = append(tokens, line)
		}
	}
	if tokens == nil {
		return nil, errors.New("it has no token")
	}
	return tokens, nil
}

// minWrapColumn is the smallest column at which common tools wrap Base64 or hexadecimal text.
const minWrapColumn = 60

// InitialTokens is like [Tokens] for the version of a file with which a server starts. The whole text is also a token if it is
// a single line that does not start with "# ", such as a passphrase, or if it is wrapped Base64.
func InitialTokens(text string, minLength int) ([]string, error) {
	tokens, err := Tokens(text, minLength)
	whole := Setting(text)
	first, _, multiline := strings.Cut(whole, "\n")
	_, base64Err := base64.StdEncoding.DecodeString(whole)
	passphrase := !multiline && err != nil && len(whole) >= minLength && !strings.HasPrefix(whole, "# ")
	wrapped := multiline && base64Err == nil && len(first) >= minWrapColumn
	if passphrase || wrapped {
		return append(tokens, whole), nil
	}
	return tokens, err
}
