package jwt

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/input"
)

// maxKeys bounds the keys of a file and of a validator: a token that names no key is tried with all of them.
const maxKeys = 100

// ParseKey decodes one private key, public key or secret, in one of these forms:
//
//   - PEM: PKCS #8, PKCS #1, SEC 1 or SPKI, with or without other text around it; or DER, also as base64. RSA keys get
//     the algorithm RS256, see [Key.WithAlgorithm].
//   - JWK, or a set with one JWK, with or without other text around it.
//   - A secret of 32, 48 or 64 bytes, for HS256, HS384 or HS512.
//   - A public point of P-256, P-384 or P-521, compressed or not, for ES256, ES384 or ES512.
//
// Secrets and points can be hexadecimal digits, base64 or plain bytes. 32 bytes are always taken as a secret: decode a
// bare Ed25519 key with [PublicKey] or [PrivateKey], never with ParseKey. Use PrivateKey also for a secret that other
// programs use as text.
//
// A byte-order mark, UTF-16, line ends of any kind, and white space and quotes around the text are ignored. So are
// comments: lines that begin with # or //.
func ParseKey(data []byte) (Key, error) {
	all, err := parseKeys(data)
	if err == nil && len(all.keys) != 1 {
		err = fmt.Errorf("%s, want one; KeyFile reads several", humanize.Count(len(all.keys), "key"))
	}
	if err != nil {
		return Key{}, fmt.Errorf("jwt: parse a key: %w", err)
	}
	k := all.keys[0]
	k.k.anyRSA = false // the algorithm of a key is part of the signature of a validator that has it in Keys
	return k, nil
}

// parsedKeys are the keys of a text.
type parsedKeys struct {
	keys     []Key // parseKeys returns at least one
	unusable error // why a key of a set was ignored although it is meant for signatures, or why there are no keys
	bare     bool  // the key was neither PEM nor JWK
	prose    bool  // the key is a secret made of words, which may be a passphrase or a note
}

// noKeysError is the error for a well-formed text without usable keys, in contrast to a damaged or incomplete text.
type noKeysError struct{ error }

// parseKeys decodes one key or several, in any of the forms.
func parseKeys(data []byte) (parsedKeys, error) {
	whole := input.Setting(string(data))
	text := withoutComments(whole)
	if text == "" && whole != "" {
		return parsedKeys{}, noKeysError{errors.New("it has only comments")}
	}
	if k, err := fromBytes(data); err == nil && !printable(data) && whole != "" {
		return parsedKeys{keys: []Key{k}, bare: true, prose: isProse(k, text)}, nil
	}
	object := objectIn(text)
	switch {
	case text == "":
		return parsedKeys{}, noKeysError{errors.New("it is empty")}
	case object != "":
		return fromJSON([]byte(object))
	case strings.Contains(text, "-----BEGIN"):
		keys, err := fromPEM(text)
		return parsedKeys{keys: keys}, err
	case strings.HasPrefix(text, "ssh-"), strings.HasPrefix(text, "ecdsa-sha2-"):
		return parsedKeys{}, errOpenSSH
	}
	k, err := fromText(text)
	if err != nil {
		return parsedKeys{}, err
	}
	return parsedKeys{keys: []Key{k}, bare: true, prose: isProse(k, text)}, nil
}

// withoutComments removes the lines that begin with # or //, so that neither a note nor a key that is commented out is read
// as a key. It keeps binary data, a generated password that begins with #, and lines of base64 that begin with //.
func withoutComments(text string) string {
	if !isText(text) || secretLength(len(text)) && !strings.ContainsFunc(text, unicode.IsSpace) {
		return text
	}
	var kept strings.Builder
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		_, encoded := unbase64(strings.TrimRight(trimmed, `",`))
		if !strings.HasPrefix(trimmed, "#") && (encoded || !strings.HasPrefix(trimmed, "//")) {
			kept.WriteString(line)
		}
	}
	return strings.TrimSpace(kept.String())
}

// isText reports whether s is UTF-8 without control characters other than white space.
func isText(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

// isProse reports whether the key is a secret that was read from words, and not from random bytes, hexadecimal digits or
// wrapped base64.
func isProse(k Key, text string) bool {
	const minWrap = 16 // characters in a line of wrapped base64
	fields := strings.Fields(text)
	if secretBytes[k.k.alg] == 0 || !isText(text) || len(fields) < 2 {
		return false
	}
	if _, err := fromHex(text); err == nil {
		return false
	}
	_, encoded := unbase64(compact.Replace(text))
	return !encoded || slices.ContainsFunc(fields[:len(fields)-1], func(f string) bool { return len(f) < minWrap })
}

// objectIn returns the JSON of a text, empty if it has none. Comments and the fences of Markdown can be around a JWK.
func objectIn(text string) string {
	begin, end := strings.IndexByte(text, '{'), strings.LastIndexByte(text, '}')
	switch {
	case strings.HasPrefix(text, "{"), strings.HasPrefix(text, "["):
		return text
	case begin >= 0 && begin < end && strings.Contains(text[begin:end], `"kty"`):
		return text[begin : end+1]
	}
	return ""
}

// printable reports whether data looks like text and not like random bytes.
func printable(data []byte) bool {
	for _, b := range data {
		if b < ' ' && b != '\n' && b != '\r' && b != '\t' || b > '~' {
			return false
		}
	}
	return true
}

var compact = strings.NewReplacer("\n", "", " ", "", "\t", "", ":", "")

// fromText decodes hexadecimal digits or base64, on one line or several. Other text with the length of a secret is one.
func fromText(text string) (Key, error) {
	decoded, err := fromHex(text)
	if err != nil {
		decoded, _ = unbase64(compact.Replace(text))
	}
	k, err := fromBytes(decoded)
	if err != nil && secretLength(len(text)) {
		return newKey("", []byte(text))
	}
	if err != nil {
		return Key{}, fmt.Errorf("the text is neither PEM nor JWK, and as hexadecimal digits or base64 %w", err)
	}
	return k, nil
}

func fromHex(text string) ([]byte, error) {
	return hex.DecodeString(strings.TrimPrefix(strings.TrimPrefix(compact.Replace(text), "0x"), "0X"))
}

func secretLength(n int) bool { return n == 32 || n == 48 || n == 64 }

// fromBytes decodes DER, a secret or a point.
func fromBytes(b []byte) (Key, error) {
	if k := fromDER(b); k != nil {
		return newKey("", k)
	}
	if secretLength(len(b)) {
		return newKey("", append([]byte(nil), b...))
	}
	for alg, curve := range curves {
		size := (curve.Params().BitSize + 7) / 8
		if len(b) == 1+size && (b[0] == 2 || b[0] == 3) || len(b) == 1+2*size && b[0] == 4 {
			k, err := publicOf(alg, b)
			if err != nil {
				return Key{}, err
			}
			return newKey("", k)
		}
	}
	return Key{}, fmt.Errorf("it has %s; a secret has 32, 48 or 64", humanize.Count(len(b), "byte"))
}

// fromPEM decodes all keys of a text. Lines can be indented, as in YAML, or joined with \n, as in environment
// variables.
func fromPEM(text string) (keys []Key, err error) {
	lines := strings.Split(strings.ReplaceAll(text, `\n`, "\n"), "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	rest := []byte(strings.Join(lines, "\n"))
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			break
		}
		if block.Type == "EC PARAMETERS" { // which openssl writes before a key
			continue
		}
		k, err := fromBlock(block)
		if err != nil {
			return nil, err
		}
		if keys = append(keys, k); len(keys) > maxKeys {
			return nil, errTooMany
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("the PEM block is damaged or not complete")
	}
	return keys, nil
}

var errTooMany = fmt.Errorf("there are more than %d keys", maxKeys)

var errOpenSSH = errors.New("this is a key of OpenSSH, want PEM or JWK; `openssl genpkey -algorithm ed25519` makes one")

func fromBlock(block *pem.Block) (Key, error) {
	switch {
	case block.Type == "CERTIFICATE":
		return Key{}, errors.New("this is a certificate; `openssl x509 -pubkey -noout -in FILE` writes its key")
	case block.Type == "OPENSSH PRIVATE KEY":
		return Key{}, errOpenSSH
	case block.Type == "ENCRYPTED PRIVATE KEY", block.Headers["DEK-Info"] != "":
		return Key{}, errors.New("the key is encrypted; `openssl pkey -in FILE` writes it without its password")
	}
	k := fromDER(block.Bytes)
	if k == nil {
		return Key{}, fmt.Errorf("the PEM block %s has no key of a known kind, which are EC, Ed25519 and RSA", quote(block.Type))
	}
	return newKey("", k)
}

// keySet is a set of keys, or a single one.
type keySet struct {
	jwk
	Keys json.RawMessage `json:"keys"` // a list; Go programs write an empty one as null
}

// fromJSON decodes one or more JWKs or sets. A file has several if public key files were concatenated.
func fromJSON(text []byte) (all parsedKeys, err error) {
	var empty error
	for dec := json.NewDecoder(bytes.NewReader(text)); ; {
		var value json.RawMessage
		if err := dec.Decode(&value); err == io.EOF {
			break
		} else if err != nil {
			return parsedKeys{}, fmt.Errorf("the JSON is no JWK: %w", err)
		}
		some, err := fromJSONValue(value)
		if _, ok := errors.AsType[noKeysError](err); ok {
			empty = err
		} else if err != nil {
			return parsedKeys{}, err
		}
		all.keys, all.unusable = append(all.keys, some.keys...), cmp.Or(all.unusable, some.unusable)
		if len(all.keys) > maxKeys {
			return parsedKeys{}, errTooMany
		}
	}
	if len(all.keys) == 0 {
		return parsedKeys{}, cmp.Or(empty, errors.New("the JSON is no JWK"))
	}
	return all, nil
}

// fromJSONValue decodes a JWK or a set. Unusable keys of a set are ignored (RFC 7517, section 5).
func fromJSONValue(text []byte) (parsedKeys, error) {
	var set keySet
	if err := json.Unmarshal(text, &set); err != nil {
		return parsedKeys{}, fmt.Errorf("the JSON is no JWK: %w", err)
	}
	if set.Keys == nil {
		k, err := set.key()
		return parsedKeys{keys: []Key{k}}, err
	}
	var members []json.RawMessage
	if err := json.Unmarshal(set.Keys, &members); err != nil {
		return parsedKeys{}, fmt.Errorf("the JSON is no JWK set: %w", err)
	}
	var all parsedKeys
	var last error
	for _, text := range members {
		var j jwk
		err := json.Unmarshal(text, &j)
		signs := err != nil || j.signs()
		var k Key
		if err == nil {
			k, err = j.key()
		}
		if err != nil {
			if last = err; signs && all.unusable == nil {
				all.unusable = fmt.Errorf("the key %s of the key file cannot be used: %w", quote(j.ID), err)
			}
			continue
		}
		if all.keys = append(all.keys, k); len(all.keys) > maxKeys {
			return parsedKeys{}, errTooMany
		}
	}
	if len(all.keys) == 0 && last != nil {
		return parsedKeys{}, noKeysError{fmt.Errorf("no key of the set can be used; the last: %w", last)}
	}
	if len(all.keys) == 0 {
		return parsedKeys{}, noKeysError{errors.New("the set has no keys")}
	}
	return all, nil
}
