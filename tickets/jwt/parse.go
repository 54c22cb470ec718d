package jwt

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// maxKeys limits the number of keys in a file and in the Keys option, because a token without kid is tried with every
// key.
const maxKeys = 100

// ParseKey decodes one private key, public key or secret in one of these formats, optionally surrounded by other text:
//
//   - PEM (PKCS #8, PKCS #1, SEC 1 or SPKI). RSA keys get the algorithm RS256; see [Key.WithAlgorithm].
//   - A JWK or a JWK set with one key. PEM blocks before it are ignored with a warning. An HMAC secret is a JWK of the
//     type "oct".
//
// Any other format is an error that shows how to convert it, because raw bytes do not tell a public key from a secret.
// [PublicKey] and [PrivateKey] decode raw bytes.
//
// ParseKey accepts UTF-8, UTF-16 and any line endings. It ignores a byte-order mark, surrounding white space and quotes, and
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
}

// noKeysError reports well-formed input without usable keys, as opposed to malformed or truncated input.
type noKeysError struct{ error }

// parseKeys decodes one or more keys in any format that [ParseKey] accepts.
func parseKeys(data []byte) (parsedKeys, error) {
	decoded, err := input.Decode(data)
	if err != nil && isSequence(string(data)) {
		return parsedKeys{}, err
	} else if err != nil { // The key may be DER or raw bytes.
		return parsedKeys{}, errUnknownFormat
	}
	whole := input.Setting(string(decoded))
	text := withoutComments(whole)
	switch {
	case whole == "":
		return parsedKeys{}, noKeysError{errors.New("it is empty")}
	case text == "":
		return parsedKeys{}, noKeysError{errors.New("it has only comments")}
	case isSequence(text):
		return fromSequence(text)
	case strings.HasPrefix(text, "ssh-"), strings.HasPrefix(text, "ecdsa-sha2-"):
		return parsedKeys{}, errOpenSSH
	}
	return parsedKeys{}, errUnknownFormat
}

// withoutComments removes the lines that start with # or //, so that a commented-out key is not parsed. It preserves the
// base64 lines of a PEM block that start with //.
func withoutComments(text string) string {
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

var errUnknownFormat = errors.New("it is neither PEM nor JWK; " +
	"convert an Ed25519 public key in Base64 with `" + `printf '{"kty":"OKP","crv":"Ed25519","x":"%s"}\n' "$(tr -d ' \r\n' <FILE)"` + "`, " +
	"and an HMAC secret, but never a public key, with `" + `printf '{"kty":"oct","k":"%s"}\n' "$(tr -d ' \r\n' <FILE)"` + "`; " +
	"for hexadecimal, replace the tr command with `xxd -r -p FILE | openssl base64 -A`; " +
	"for other forms, see docs/operate/tickets.md#convert-a-key")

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
