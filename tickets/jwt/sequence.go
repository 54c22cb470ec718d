package jwt

import (
	"cmp"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

const pemBegin = "-----BEGIN"

var (
	// partStart matches the start of a PEM block or a JSON object.
	partStart = regexp.MustCompile(pemBegin + `|\{\s*(["}]|$)`)
	pemEnd    = regexp.MustCompile(`-----END[A-Z0-9 ]*-----`)

	errIncompletePEM = errors.New("the PEM block is malformed or incomplete")
	errStrayText     = errors.New("some text is neither PEM nor JWK; start a comment with #, write a secret as JWK, and use one text encoding")
)

// isSequence reports whether text has PEM or JSON, as opposed to one key without a structure.
func isSequence(text string) bool {
	return strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") || strings.Contains(text, pemBegin) || strings.Contains(text, `"kty"`)
}

// fromSequence decodes PEM blocks, JWKs and JWK sets in any order, such as concatenated public key files. They need not be
// separated by line breaks. If the text has PEM and a usable key, an invalid part is reported in the result and is no error.
func fromSequence(text string) (all parsedKeys, err error) {
	var empty error
	for rest := text; rest != ""; {
		var some parsedKeys
		some, rest, err = nextPart(rest)
		if _, none := errors.AsType[noKeysError](err); none {
			empty, err = err, nil
		}
		all.keys = append(all.keys, some.keys...)
		if len(all.keys) > maxKeys || errors.Is(err, errTooManyKeys) {
			return parsedKeys{}, errTooManyKeys
		}
		all.damage, all.unusable = cmp.Or(all.damage, err), cmp.Or(all.unusable, err, some.unusable)
	}
	if len(all.keys) == 0 || all.damage != nil && !strings.Contains(text, pemBegin) {
		return parsedKeys{}, cmp.Or(all.damage, empty, errors.New("the JSON is not a JWK"))
	}
	return all, nil
}

// nextPart decodes the PEM block, JSON object or other text at the start of text. rest is always shorter than text.
func nextPart(text string) (keys parsedKeys, rest string, err error) {
	switch start := partStart.FindStringIndex(text); {
	case start == nil:
		keys, err = fromStrayText(text)
		return keys, "", err
	case start[0] > 0:
		keys, err = fromStrayText(text[:start[0]])
		return keys, text[start[0]:], err
	case text[0] == '{':
		return nextJSON(text)
	}
	return nextPEM(text)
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

// nextPEM decodes the block at the start of text. Lines may be indented, as in YAML, or joined with a literal \n, as in
// environment variables.
func nextPEM(text string) (keys parsedKeys, rest string, err error) {
	size := len(text)
	if next := partStart.FindStringIndex(text[1:]); next != nil {
		size = 1 + next[0]
	}
	if end := pemEnd.FindStringIndex(text[:size]); end != nil {
		size = end[1]
	}
	lines, rest := strings.Split(strings.ReplaceAll(text[:size], `\n`, "\n"), "\n"), text[size:]
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	block, _ := pem.Decode([]byte(strings.Join(lines, "\n")))
	if block == nil {
		return keys, rest, errIncompletePEM
	}
	if block.Type == "EC PARAMETERS" { // OpenSSL writes this block before a key.
		if rest == "" {
			err = errIncompletePEM
		}
		return keys, rest, err
	}
	k, err := fromBlock(block)
	if err != nil {
		return keys, rest, err
	}
	return parsedKeys{keys: []Key{k}}, rest, nil
}

// fromStrayText decodes the text between PEM blocks and JSON objects. It accepts a public key in hexadecimal or base64, but
// no secret, because a published fingerprint looks like one.
func fromStrayText(text string) (parsedKeys, error) {
	text = strings.ReplaceAll(text, `\n`, "\n")
	if last := text[strings.LastIndexByte(text, '\n')+1:]; last != "" && strings.HasPrefix(pemBegin, last) {
		return parsedKeys{}, errIncompletePEM
	}
	text = withoutComments(text)
	if !strings.ContainsFunc(text, func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }) {
		return parsedKeys{}, nil
	}
	if k, err := fromText(text); err == nil && secretBytes[k.k.alg] == 0 {
		return parsedKeys{keys: []Key{k}}, nil
	}
	return parsedKeys{unusable: errStrayText}, nil
}
