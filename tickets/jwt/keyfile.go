package jwt

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
)

// emptyGrace is how long a key file may be empty before its keys are removed. With
// "curl URL >keys.json", the shell truncates the file before the new keys arrive.
const emptyGrace = 10 * time.Second

// structuredExtensions are the extensions of files that are expected to contain PEM or JWK, never a passphrase.
var structuredExtensions = []string{".pub", ".pem", ".json", ".jwk", ".jwks"}

// KeyFile reads the verification keys from a file: any sequence of PEM blocks, JWKs, JWK sets (RFC 7517) and SPIFFE
// bundles, or one key in any format that [ParseKey] accepts. An RSA JWK without alg verifies all RSA algorithms. Skipped
// signing keys and text outside comments cause a warning. [NewValidator] fails if the file has no usable key.
//
// Changes to the file apply within a second: peers whose key was removed are disconnected, and peers whose key was
// added are accepted. All keys are removed if the file contains a set without usable keys, contains only comments, or
// stays empty for 10 s. If the file is deleted or cannot be parsed, the previous keys remain in use, and a warning
// appears in the log and in the node's status.
//
// Any string of 32, 48 or 64 bytes is a valid HMAC secret, so a note in the file could be mistaken for a secret. Text
// with spaces is therefore rejected in a file whose name ends in .pub, .pem, .json, .jwk or .jwks, and causes a warning
// in other files. A running validator whose file had public keys accepts a secret only as a JWK.
//
// The path and the keys are not part of the validator's signature, so groups keep their ids across key rotations. Give
// all nodes the same keys.
func KeyFile(path string) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "KeyFile")
		if s.file != nil {
			s.fail("KeyFile", errors.New("the option can be set only once"))
		}
		parser := &keyFileParser{path: path}
		s.file = &fileutil.Reloader[parsedKeys]{Path: path, EmptyGrace: emptyGrace, Parse: fileutil.ParseSingle(parser.parse)}
		if _, err := s.file.Load(time.Now()); err != nil {
			s.fail("KeyFile", err)
		}
	}
}

// keyFileParser parses the successive versions of one key file.
type keyFileParser struct {
	path      string
	hadPublic bool       // an earlier version had public keys
	previous  parsedKeys // the last version that had keys
}

// parse returns the keys in a new version of the file. Only the first version must contain keys. A file that had public
// keys may switch to a secret only as a JWK: if guessable text were written to it by mistake, anyone could issue
// tickets with that text.
func (p *keyFileParser) parse(text []byte) (parsedKeys, error) {
	all, err := parseKeys(text)
	hadKeys := len(p.previous.keys) > 0
	if _, none := errors.AsType[noKeysError](err); none && hadKeys {
		slog.Warn("the key file of a ticket validator has lost all of its keys", "file", p.path, "reason", err)
		return parsedKeys{unusable: fmt.Errorf("the key file %s has no keys: %w", p.path, err)}, nil
	}
	if err != nil {
		return parsedKeys{}, err
	}
	for _, part := range all.damaged {
		known := slices.ContainsFunc(p.previous.damaged, func(d damagedPart) bool { return d.text == part.text })
		if hadKeys && !known { // The file may be partly written.
			return parsedKeys{}, part.err
		}
	}
	_, secret := secretBytes[all.keys[0].k.alg]
	switch {
	case p.previous.bare && errors.Is(all.unusable, errStrayText): // The skipped text may be the key in use.
		return parsedKeys{}, all.unusable
	case p.hadPublic && secret && all.bare:
		return parsedKeys{}, errors.New("its public keys were replaced by text that could be a secret; write secrets as JWK")
	case all.prose && slices.Contains(structuredExtensions, strings.ToLower(filepath.Ext(p.path))):
		return parsedKeys{}, errors.New("the content is neither PEM nor JWK; start a comment with #, and write a secret as JWK or in hexadecimal")
	}
	if all.unusable != nil {
		slog.Warn("a part of a key file is skipped", "file", p.path, "reason", all.unusable)
	}
	if slices.ContainsFunc(all.keys, func(k Key) bool { return k.IsPrivate() && secretBytes[k.k.alg] == 0 }) {
		slog.Warn("the key file of a validator contains a private key, so its readers can issue tokens; replace it with the public key", "file", p.path)
	}
	p.previous, p.hadPublic = all, p.hadPublic || !secret
	return all, nil
}
