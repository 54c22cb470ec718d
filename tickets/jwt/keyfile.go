package jwt

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
)

// emptyGrace is how long a key file may be empty before its keys are removed. With
// "curl URL >keys.json", the shell truncates the file before the new keys arrive.
const emptyGrace = 10 * time.Second

// KeyFile reads the verification keys from a file: any sequence of PEM blocks, JWKs, JWK sets (RFC 7517) and SPIFFE
// bundles. An HMAC secret is a JWK of the type "oct". An RSA JWK without alg verifies all RSA algorithms. Skipped signing
// keys and text outside comments cause a warning. [NewValidator] fails if the file has no usable key.
//
// Changes to the file apply within a second: peers whose key was removed are disconnected, and peers whose key was
// added are accepted. All keys are removed if the file contains a set without usable keys, contains only comments, or
// stays empty for 10 s. If the file is deleted or cannot be parsed, the previous keys remain in use, and a warning
// appears in the log and in the node's status.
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
	path     string
	previous parsedKeys // the last version that had keys
}

// parse returns the keys in a new version of the file. Only the first version must contain keys.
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
	if all.unusable != nil {
		slog.Warn("a part of a key file is skipped", "file", p.path, "reason", all.unusable)
	}
	if slices.ContainsFunc(all.keys, func(k Key) bool { return k.IsPrivate() && secretBytes[k.k.alg] == 0 }) {
		slog.Warn("the key file of a validator contains a private key, so its readers can issue tokens; replace it with the public key", "file", p.path)
	}
	p.previous = all
	return all, nil
}
