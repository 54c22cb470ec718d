package jwt

import (
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// maxKeys limits the number of keys in a file and in the Keys option, because a token without kid is tried with every
// key.
const maxKeys = 100

// ParseKey decodes one private key, public key or secret in any of these formats:
//
//   - PEM (PKCS #8, PKCS #1, SEC 1 or SPKI), optionally surrounded by other text; or DER, optionally in base64. RSA
//     keys get the algorithm RS256; see [Key.WithAlgorithm].
//   - A JWK or a JWK set with one key, optionally surrounded by other text. PEM blocks before it are ignored with a warning.
//   - A secret of 32, 48 or 64 bytes, for HS256, HS384 or HS512.
//   - A compressed or uncompressed public point on P-256, P-384 or P-521, for ES256, ES384 or ES512.
//
// Secrets and points can be hexadecimal, base64 or raw bytes. A value of 32 bytes is always interpreted as a secret, so
// decode a raw Ed25519 key with [PublicKey] or [PrivateKey], never with ParseKey. Also use PrivateKey for a secret that
// other programs use as a literal string.
//
// ParseKey accepts UTF-16 and any line endings. It ignores a byte-order mark, surrounding white space and quotes, and
// comment lines that start with # or //.
func ParseKey(data []byte) (Key, error) {
	all, err := parseKeys(data)
	if len(all.jwks) == 1 && all.jwks[0] > 0 {
		slog.Warn("found several keys where one is expected; only the JWK is used")
		all.keys = []Key{all.keys[all.jwks[0]]}
	}
	if err == nil && len(all.keys) != 1 {
		err = fmt.Errorf("%s, want one; KeyFile reads several", humanize.Count(len(all.keys), "key"))
	}
	if err != nil {
		return Key{}, fmt.Errorf("jwt: parse a key: %w", err)
	}
	k := all.keys[0]
	k.k.anyRSA = false // The signature of a validator with this key in Keys covers one algorithm.
	return k, nil
}

// parsedKeys is the result of parsing a key file.
type parsedKeys struct {
	keys     []Key         // parseKeys returns at least one key
	unusable error         // why a signing key or other text was skipped, or why there are no keys
	damaged  []damagedPart // the skipped parts that are invalid or unfinished
	jwks     []int         // the indexes of the keys that were JWKs
	bare     bool          // the key was neither PEM nor JWK
	prose    bool          // the key is a secret that consists of words: a passphrase or a note
}

// noKeysError reports well-formed input without usable keys, as opposed to malformed or truncated input.
type noKeysError struct{ error }

// parseKeys decodes one or more keys in any format that [ParseKey] accepts.
func parseKeys(data []byte) (parsedKeys, error) {
	whole := input.Setting(string(data))
	text := withoutComments(whole)
	if text == "" && whole != "" {
		return parsedKeys{}, noKeysError{errors.New("it has only comments")}
	}
	if k, err := fromBytes(data); err == nil && !isPrintableASCII(data) && whole != "" {
		return parsedKeys{keys: []Key{k}, bare: true, prose: isProse(k, text)}, nil
	}
	switch {
	case text == "":
		return parsedKeys{}, noKeysError{errors.New("it is empty")}
	case isSequence(text):
		return fromSequence(text)
	case strings.HasPrefix(text, "ssh-"), strings.HasPrefix(text, "ecdsa-sha2-"):
		return parsedKeys{}, errOpenSSH
	}
	k, err := fromText(text)
	if err != nil {
		return parsedKeys{}, err
	}
	return parsedKeys{keys: []Key{k}, bare: true, prose: isProse(k, text)}, nil
}

// withoutComments removes the lines that start with # or //, so that neither a note nor a commented-out key is parsed
// as a key. It preserves binary data, a generated password that starts with #, and base64 lines that start with //.
func withoutComments(text string) string {
	if !isText(text) || isSecretLength(len(text)) && !strings.ContainsFunc(text, unicode.IsSpace) {
		return text
	}
	var kept strings.Builder
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		_, encoded := decodeBase64(strings.TrimRight(trimmed, `",`))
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

// isProse reports whether the key is a secret that was read from words, rather than from random bytes, hexadecimal or
// wrapped base64.
func isProse(k Key, text string) bool {
	const minWrap = 16 // minimum line length of wrapped base64
	fields := strings.Fields(text)
	if secretBytes[k.k.alg] == 0 || !isText(text) || len(fields) < 2 {
		return false
	}
	if _, err := fromHex(text); err == nil {
		return false
	}
	_, encoded := decodeBase64(stripSeparators.Replace(text))
	return !encoded || slices.ContainsFunc(fields[:len(fields)-1], func(f string) bool { return len(f) < minWrap })
}

// isPrintableASCII reports whether data is ASCII text, as opposed to random bytes.
func isPrintableASCII(data []byte) bool {
	return !slices.ContainsFunc(data, func(b byte) bool { return b < ' ' && b != '\n' && b != '\r' && b != '\t' || b > '~' })
}

var stripSeparators = strings.NewReplacer("\n", "", " ", "", "\t", "", ":", "")

// fromText decodes a key in hexadecimal or base64, possibly on several lines. Any other string with the length of a
// secret is used as a literal secret.
func fromText(text string) (Key, error) {
	decoded, err := fromHex(text)
	if err != nil {
		decoded, _ = decodeBase64(stripSeparators.Replace(text))
	}
	k, err := fromBytes(decoded)
	if err != nil && isSecretLength(len(text)) {
		return newKey("", []byte(text))
	}
	if err != nil {
		return Key{}, fmt.Errorf("the text is neither PEM nor JWK, and when decoded as hexadecimal or base64, %w", err)
	}
	return k, nil
}

func fromHex(text string) ([]byte, error) {
	return hex.DecodeString(strings.TrimPrefix(strings.TrimPrefix(stripSeparators.Replace(text), "0x"), "0X"))
}

func isSecretLength(n int) bool { return n == 32 || n == 48 || n == 64 }

// fromBytes decodes DER, a secret or a point.
func fromBytes(b []byte) (Key, error) {
	if k := parseDER(b); k != nil {
		return newKey("", k)
	}
	if isSecretLength(len(b)) {
		return newKey("", append([]byte(nil), b...))
	}
	for alg, curve := range curves {
		size := (curve.Params().BitSize + 7) / 8
		if len(b) == 1+size && (b[0] == 2 || b[0] == 3) || len(b) == 1+2*size && b[0] == 4 {
			k, err := parseRawPublic(alg, b)
			if err != nil {
				return Key{}, err
			}
			return newKey("", k)
		}
	}
	return Key{}, fmt.Errorf("it has %s; a secret has 32, 48 or 64", humanize.Count(len(b), "byte"))
}

var errTooManyKeys = fmt.Errorf("more than %d keys", maxKeys)

var errOpenSSH = errors.New("this is an OpenSSH key, want PEM or JWK; generate a key with `openssl genpkey -algorithm ed25519`")

func fromBlock(block *pem.Block) (Key, error) {
	switch {
	case block.Type == "CERTIFICATE":
		return Key{}, errors.New("this is a certificate; `openssl x509 -pubkey -noout -in FILE` writes its key")
	case block.Type == "OPENSSH PRIVATE KEY":
		return Key{}, errOpenSSH
	case block.Type == "ENCRYPTED PRIVATE KEY", block.Headers["DEK-Info"] != "":
		return Key{}, errors.New("the key is encrypted; `openssl pkey -in FILE` writes it without its password")
	}
	k := parseDER(block.Bytes)
	if k == nil {
		return Key{}, fmt.Errorf("the PEM block %s has no key of a supported type; want EC, Ed25519 or RSA", quote(block.Type))
	}
	return newKey("", k)
}

// keySet is a JWK set, or a single JWK if Keys is nil.
type keySet struct {
	jwk
	Keys json.RawMessage `json:"keys"` // a list, or null, which Go programs write for an empty list
}

// fromJSONValue decodes one JWK or JWK set. It skips the unusable keys of a set (RFC 7517, section 5).
func fromJSONValue(text []byte) (parsedKeys, error) {
	var set keySet
	if err := json.Unmarshal(text, &set); err != nil {
		return parsedKeys{}, fmt.Errorf("the JSON is not a JWK: %w", err)
	}
	if set.Keys == nil {
		k, err := set.key()
		if err != nil {
			return parsedKeys{}, err
		}
		return parsedKeys{keys: []Key{k}}, nil
	}
	var members []json.RawMessage
	if err := json.Unmarshal(set.Keys, &members); err != nil {
		return parsedKeys{}, fmt.Errorf("the JSON is not a JWK set: %w", err)
	}
	var all parsedKeys
	var last error
	for _, text := range members {
		var j jwk
		err := json.Unmarshal(text, &j)
		signs := err != nil || j.isSigningKey()
		var k Key
		if err == nil {
			k, err = j.key()
		}
		if err != nil {
			last = err
			if signs && all.unusable == nil {
				all.unusable = fmt.Errorf("the key %s of the key file cannot be used: %w", quote(j.ID), err)
			}
			continue
		}
		all.keys = append(all.keys, k)
		if len(all.keys) > maxKeys {
			return parsedKeys{}, errTooManyKeys
		}
	}
	if len(all.keys) == 0 && last != nil {
		return all, noKeysError{fmt.Errorf("the set has no usable key; last error: %w", last)}
	}
	if len(all.keys) == 0 {
		return parsedKeys{}, noKeysError{errors.New("the set has no keys")}
	}
	return all, nil
}
