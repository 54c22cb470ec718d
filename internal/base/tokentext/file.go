// Package tokentext parses files with access tokens. The Python and JavaScript clients implement the same grammar, which
// docs/reference/security.md specifies.
package tokentext

import (
	"errors"
	"fmt"
	"iter"
	"regexp"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Tokens returns the tokens of a file, one per line and optionally in quotes. It fails if [input.Decode] does, if there is no
// token, or if one of the [Lines] is not a token with at least minLength characters. The error omits the text of the line,
// which may be a secret.
func Tokens(text []byte, minLength int) (tokens []string, err error) {
	if text, err = input.Decode(text); err != nil {
		return nil, err
	}
	for number, line := range Lines(text) {
		token := unquote(line)
		if len(token) < minLength || !isToken(token) {
			return nil, fmt.Errorf("line %d is not a token or a # comment; a token has at least %d letters, digits and -._~+/, "+
				`like the output of "openssl rand -hex 32"`, number, minLength)
		}
		tokens = append(tokens, token)
	}
	if tokens == nil {
		return nil, errors.New(`it has no token; "openssl rand -hex 32" generates one`)
	}
	return tokens, nil
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Lines yields the lines of a decoded file that are neither blank nor # comments, without surrounding white space, and their numbers,
// which start at 1.
func Lines(text []byte) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		for i, line := range strings.Split(lineEnds.Replace(string(text)), "\n") {
			line = strings.TrimFunc(line, isPadding)
			if line != "" && line[0] != '#' && !yield(i+1, line) {
				return
			}
		}
	}
}

// isPadding includes the byte-order mark, because concatenated files have several.
func isPadding(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' }

func unquote(s string) string {
	if n := len(s); n > 1 && s[0] == s[n-1] && (s[0] == '"' || s[0] == '\'') {
		return s[1 : n-1]
	}
	return s
}

// bearerToken matches a b64token of RFC 6750, unless it starts with two punctuation marks, as "--title--" and "//title" do.
var bearerToken = regexp.MustCompile(`^[._~+/-]?[A-Za-z0-9][A-Za-z0-9._~+/-]*=*$`)

// isToken reports whether s has the syntax of a token. Only Base64, which has letters of both cases, may end with "=".
// Otherwise a variable without a value, such as "MOSAIK_WEB_TOKEN=", would be a token that anyone can guess.
func isToken(s string) bool {
	mixedCase := s != strings.ToLower(s) && s != strings.ToUpper(s)
	return bearerToken.MatchString(s) && (mixedCase || !strings.HasSuffix(s, "="))
}
