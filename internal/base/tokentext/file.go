// Package tokentext parses files with access tokens. The Python and JavaScript clients implement the same grammar, which
// docs/reference/security.md specifies.
package tokentext

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// ErrOnlyComments reports a file that has comments and no other text. Unlike an empty file, it is not a side effect of copying.
var ErrOnlyComments = errors.New(`it has no token, only comments; "openssl rand -hex 32" generates one`)

// Tokens returns the tokens of a file, one per line and optionally in quotes. It fails if [input.Decode] does, if there is no
// token, or if one of the [Lines] is not a token. A single token needs minLength characters. Each of several tokens must have
// the form of a generated token, so that a label gives no access. A token that is commented out counts too. The error omits the
// text of the line, which may be a secret.
func Tokens(text []byte, minLength int) (tokens []string, err error) {
	if text, err = input.Decode(text); err != nil {
		return nil, err
	}
	var numbers []int
	for number, line := range Lines(text) {
		numbers, tokens = append(numbers, number), append(tokens, unquote(line))
	}
	if tokens == nil && bytes.ContainsRune(text, '#') {
		return nil, ErrOnlyComments
	}
	if tokens == nil {
		return nil, errors.New(`it has no token; "openssl rand -hex 32" generates one`)
	}
	several, rule := len(tokens) > 1 || hasCommentedToken(text), fmt.Sprintf("a token is a random string of at least %d letters, digits and -._~+/", minLength)
	if several {
		rule = "in a file with several entries, a token is a UUID, a JWT, or a random string of at least 32 hexadecimal or Base64 characters"
	}
	for i, token := range tokens {
		if len(token) < minLength || !isToken(token) || several && !isUnmistakable(token) {
			return nil, fmt.Errorf(`line %d is not a token or a # comment on its own line; %s, like the output of "openssl rand -hex 32"`, numbers[i], rule)
		}
	}
	return tokens, nil
}

// hasCommentedToken reports whether a comment consists of a generated token. A note about its revocation must not become the only token.
func hasCommentedToken(text []byte) bool {
	return slices.ContainsFunc(strings.Split(lineEnds.Replace(string(text)), "\n"), func(line string) bool {
		comment, isComment := strings.CutPrefix(strings.TrimFunc(line, isPadding), "#")
		token := unquote(strings.TrimSpace(comment))
		return isComment && isToken(token) && isUnmistakable(token)
	})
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

// UUID is the regular expression of a UUID.
const UUID = `[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`

var (
	// bearerToken matches a b64token of RFC 6750.
	bearerToken = regexp.MustCompile(`^[\w.~+/-]+=*$`)
	// decorated matches a separator, a comment such as "//old", and a variable without a value, such as "MOSAIK_WEB_TOKEN=".
	decorated = regexp.MustCompile(`^[._~+/-]{2}|=$`)
	// opensslBase64 matches every output of "openssl rand -base64 32".
	opensslBase64 = regexp.MustCompile(`^[A-Za-z0-9+/]{42}[A-Za-z0-9]=$`)
	// generated matches standard Base64, which includes hexadecimal, a UUID and a JWT.
	generated = regexp.MustCompile(`^(?:[A-Za-z0-9+/]{32,}=*|` + UUID + `|eyJ[\w-]+\.[\w-]+\.[\w-]+)$`)
	// urlSafe matches URL-safe Base64, and also long labels.
	urlSafe = regexp.MustCompile(`^[\w-]{32,}=*$`)
)

// isToken reports whether s has the syntax of a token. Only Base64 may look decorated.
func isToken(s string) bool {
	// "//" before a token must not make another token. It adds two characters, which Base64 of the usual sizes cannot have.
	isCommentedOut := strings.HasPrefix(s, "//") && (len(s)%4 == 1 || len(s)%4 == 2)
	mayBeBase64 := (hasBothCases(s) || opensslBase64.MatchString(s)) && !isCommentedOut
	return bearerToken.MatchString(s) && (mayBeBase64 || !decorated.MatchString(s))
}

// isUnmistakable reports whether a token has a form that labels do not have.
func isUnmistakable(token string) bool {
	return generated.MatchString(token) || urlSafe.MatchString(token) && hasBothCases(token) && strings.ContainsFunc(token, unicode.IsDigit)
}

func hasBothCases(s string) bool { return s != strings.ToLower(s) && s != strings.ToUpper(s) }
