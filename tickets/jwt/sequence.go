package jwt

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

const pemBegin = "-----BEGIN"

var (
	// partStart matches the start of a PEM block or a JSON object.
	partStart = regexp.MustCompile(pemBegin + `|\{\s*(["}]|$)`)
	pemEnd    = regexp.MustCompile(`-----END[A-Z0-9 ]*-----`)

	errIncompletePEM = errors.New("the PEM block is malformed or incomplete")
	errStrayText     = errors.New("some text is neither PEM nor JWK; start a comment with #, use one text encoding, " +
		"and convert keys as docs/operate/tickets.md#convert-a-key shows")
)

// damagedPart is a part of a key file that cannot be decoded.
type damagedPart struct {
	text string
	err  error
}

// isSequence reports whether text has a PEM block, a JWK or a JWK set.
func isSequence(text string) bool {
	return strings.Contains(text, pemBegin) || strings.Contains(text, `"kty"`) || strings.Contains(text, `"keys"`)
}

// fromSequence decodes PEM blocks, JWKs and JWK sets in any order, such as concatenated public key files. They need not be
// separated by line breaks. If the text has PEM and a usable key, an invalid part is reported in the result and is no error.
func fromSequence(text string) (parsedKeys, error) {
	var all parsedKeys
	var empty, damage error
	hasPEM := strings.Contains(text, pemBegin)
	for text != "" {
		some, rest, err := nextPart(text)
		switch _, none := errors.AsType[noKeysError](err); {
		case len(all.keys)+len(some.keys) > maxKeys, errors.Is(err, errTooManyKeys):
			return parsedKeys{}, errTooManyKeys
		case none:
			empty, err = err, nil
		case err != nil && !hasPEM && text[0] == '{':
			return parsedKeys{}, err
		case err != nil:
			all.damaged = append(all.damaged, damagedPart{strings.TrimSuffix(text, rest), err})
		}
		for _, k := range some.keys {
			if text[0] == '{' {
				all.jwks = append(all.jwks, len(all.keys))
			}
			all.keys = append(all.keys, k)
		}
		text, damage, all.unusable = rest, cmp.Or(damage, err), cmp.Or(all.unusable, err, some.unusable)
	}
	switch {
	case len(all.keys) > 0:
		return all, nil
	case hasPEM:
		return parsedKeys{}, cmp.Or(damage, empty, errIncompletePEM)
	}
	return parsedKeys{}, cmp.Or(damage, empty, errors.New("the JSON is not a JWK"))
}

// nextPart decodes the PEM block, JSON object or other text at the start of text. rest is always shorter than text.
func nextPart(text string) (keys parsedKeys, rest string, err error) {
	switch start := partStart.FindStringIndex(text); {
	case start == nil:
		if last := lastLine(text); last != "" && last != "---" && strings.HasPrefix(pemBegin, last) { // "---" is a separator in YAML.
			return keys, "", errIncompletePEM
		}
		return parsedKeys{unusable: checkStrayText(text)}, "", nil
	case start[0] > 0:
		before, rest := text[:start[0]], text[start[0]:]
		if strings.HasPrefix(rest, pemBegin) && lastLine(before) != "" { // A prefix disables the block.
			return parsedKeys{unusable: errStrayText}, rest[len(pemBegin):], nil
		}
		return parsedKeys{unusable: checkStrayText(before)}, rest, nil
	case text[0] == '{':
		return nextJSON(text)
	}
	return nextPEM(text)
}

// lastLine returns the text after the last line break or literal \n, without surrounding white space.
func lastLine(text string) string {
	text = strings.ReplaceAll(text, `\n`, "\n")
	return input.Text(text[strings.LastIndexByte(text, '\n')+1:])
}

// nextJSON decodes the object at the start of text. After a syntax error, rest starts at the next PEM block.
func nextJSON(text string) (keys parsedKeys, rest string, err error) {
	var value json.RawMessage
	if err := json.NewDecoder(strings.NewReader(text)).Decode(&value); err != nil {
		if next := strings.Index(text, pemBegin); next >= 0 {
			rest = text[next:]
		}
		return keys, rest, fmt.Errorf("the JSON is not a JWK: %w", err)
	}
	keys, err = fromJSONValue(value)
	return keys, text[len(value):], err
}

// nextPEM decodes the block at the start of text.
func nextPEM(text string) (keys parsedKeys, rest string, err error) {
	size := len(text)
	if next := partStart.FindStringIndex(text[1:]); next != nil {
		size = 1 + next[0]
	}
	end := pemEnd.FindStringIndex(text[:size])
	if end != nil {
		size = end[1]
	}
	blocks, err := input.PEM([]byte(text[:size]))
	rest = text[size:]
	switch {
	case end == nil && rest == "":
		return keys, rest, errIncompletePEM
	case err != nil: // The writer has finished this block, and may have disabled it on purpose.
		return parsedKeys{unusable: errIncompletePEM}, rest, nil
	case blocks[0].Type == "EC PARAMETERS": // OpenSSL writes this block beside a key.
		return keys, rest, nil
	}
	k, err := fromBlock(blocks[0])
	if err != nil {
		return keys, rest, err
	}
	return parsedKeys{keys: []Key{k}}, rest, nil
}

// checkStrayText returns errStrayText if the text between PEM blocks and JSON objects has more than comments and punctuation.
func checkStrayText(text string) error {
	text = withoutComments(strings.ReplaceAll(text, `\n`, "\n"))
	if strings.ContainsFunc(text, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
		return errStrayText
	}
	return nil
}
