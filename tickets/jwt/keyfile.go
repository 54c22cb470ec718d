package jwt

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/fileutil"
)

// emptyGrace is how long a key file can be empty before its keys are removed. A shell truncates the file when
// "curl URL >keys.json" starts, and the keys arrive later.
const emptyGrace = 10 * time.Second

// structuredEndings are the endings of files that are expected to hold PEM or JWK, and never a passphrase.
var structuredEndings = []string{".pub", ".pem", ".json", ".jwk", ".jwks"}

// KeyFile sets a file with keys that verify tokens: a JWK set (RFC 7517), a SPIFFE bundle, several PEM blocks, or one key
// in any form that [ParseKey] reads. An RSA key in a JWK without alg verifies all RSA algorithms. [NewValidator] fails if
// the file has no usable key.
//
// Changes of the file apply within a second: peers whose key is gone are disconnected, and those that wait for a new key
// are accepted. A set without usable keys or a file with only comments removes all keys. So does a file that stays empty
// for 10 s. If the file is deleted or cannot be parsed, the previous keys remain in use, and the log and the node's status
// have a warning.
//
// A note in the file can have the length of a secret. Text with spaces is therefore not accepted as a secret in a file whose
// name ends in .pub, .pem, .json, .jwk or .jwks, and causes a warning in other files.
//
// The path and the keys are not part of the validator's signature, so that groups continue when keys change. Give all
// nodes the same keys.
func KeyFile(path string) Option {
	return func(s *settings) {
		s.only(validating, "KeyFile")
		if s.file != nil {
			s.fail("KeyFile", errors.New("there can be one"))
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
	hadKeys   bool // an earlier version had keys
	hadPublic bool // an earlier version had public keys
}

// parse returns the keys of the next version. After the first version, a file without keys is valid. A file that had public
// keys can later have a secret only as a JWK: if a known text came there by mistake, others could issue tickets with it.
func (p *keyFileParser) parse(text []byte) (parsedKeys, error) {
	all, err := parseKeys(text)
	if _, none := errors.AsType[noKeysError](err); none && p.hadKeys {
		slog.Warn("the key file of a ticket validator has no keys any more", "file", p.path, "reason", err)
		return parsedKeys{unusable: fmt.Errorf("the key file %s has no keys: %w", p.path, err)}, nil
	}
	if err != nil {
		return parsedKeys{}, err
	}
	_, secret := secretBytes[all.keys[0].k.alg]
	switch {
	case p.hadPublic && secret && all.bare:
		return parsedKeys{}, errors.New("it had public keys, and a text that could be a secret is now in their place; write secrets as JWK")
	case all.prose && slices.Contains(structuredEndings, strings.ToLower(filepath.Ext(p.path))):
		return parsedKeys{}, errors.New("it has text that is neither PEM nor JWK; begin a comment with #, and write a secret as JWK or in hexadecimal digits")
	}
	p.hadKeys, p.hadPublic = true, p.hadPublic || !secret
	return all, nil
}
