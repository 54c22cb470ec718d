package tokentext

import (
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// endOfFile is Ctrl-Z, which some Windows tools append to a file.
const endOfFile = "\x1a"

// Tokens returns the access tokens of a file, one per line. It skips blank lines, headings, separators and lines that start
// with "#". It fails if there is no token, or if a line has fewer than minLength bytes or could be an error message, which
// anyone can guess. That includes headings, which may be the only sign of an error message or a public key.
func Tokens(text string, minLength int) (tokens []string, err error) {
	for i, line := range strings.Split(strings.TrimSuffix(input.Text(text), endOfFile), "\n") {
		switch line = input.Setting(line); {
		case line == "", line[0] == '#':
		case len(line) < minLength:
			return nil, fmt.Errorf("the token has %d characters, want at least %d", len(line), minLength)
		case strings.ContainsFunc(line, unicode.IsSpace), strings.Contains(line, "\x00"), strings.ContainsAny(line[:1], "<{["):
			return nil, fmt.Errorf("line %d has spaces or starts like HTML or JSON, want one token or one comment per line", i+1)
		case !isLayout(line):
			tokens = append(tokens, line)
		}
	}
	if tokens == nil {
		return nil, errors.New("it has no token; comments, headings and separators are not tokens")
	}
	return tokens, nil
}

// minWrapColumn is the smallest column at which common tools wrap Base64 or hexadecimal text.
const minWrapColumn = 60

// InitialTokens is like [Tokens] for the version of a file with which a server starts. The whole text is also a token if it is
// wrapped Base64, or a single line, such as a passphrase, that is not a heading or a separator and does not start with "# ".
func InitialTokens(text string, minLength int) ([]string, error) {
	tokens, err := Tokens(text, minLength)
	whole := input.Setting(strings.TrimSuffix(input.Text(text), endOfFile))
	first, _, multiline := strings.Cut(whole, "\n")
	_, base64Err := base64.StdEncoding.DecodeString(whole)
	passphrase := !multiline && err != nil && len(whole) >= minLength && !strings.HasPrefix(whole, "# ") && !isLayout(whole)
	wrapped := multiline && base64Err == nil && len(first) >= minWrapColumn
	if passphrase || wrapped {
		return append(tokens, whole), nil
	}
	return tokens, err
}

// Warn logs a warning for each token that has a [Mistake]. source names the file or the variable.
func Warn(log *slog.Logger, source string, tokens ...string) {
	for i, token := range tokens {
		if mistake := Mistake(token); mistake != "" {
			log.Warn("a token in "+source+" "+mistake+", so clients must send the whole line; write only the token", "position", i+1)
		}
	}
}
