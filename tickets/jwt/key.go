package jwt

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"errors"
	"fmt"
	"strings"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	jose "github.com/golang-jwt/jwt/v5"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// minRSABits is the minimum size of an RSA key (RFC 7518, section 3.3).
const minRSABits = 2048

// methods maps the names of algorithms to their implementations.
var methods = map[string]jose.SigningMethod{
	"HS256": jose.SigningMethodHS256, "HS384": jose.SigningMethodHS384, "HS512": jose.SigningMethodHS512,
	"ES256": jose.SigningMethodES256, "ES384": jose.SigningMethodES384, "ES512": jose.SigningMethodES512,
	"ES256K": es256k{}, "EdDSA": jose.SigningMethodEdDSA,
	"RS256": jose.SigningMethodRS256, "RS384": jose.SigningMethodRS384, "RS512": jose.SigningMethodRS512,
	"PS256": jose.SigningMethodPS256, "PS384": jose.SigningMethodPS384, "PS512": jose.SigningMethodPS512,
}

// isRSA reports whether an algorithm uses RSA keys.
func isRSA(alg string) bool {
	switch methods[alg].(type) {
	case *jose.SigningMethodRSA, *jose.SigningMethodRSAPSS:
		return true
	}
	return false
}

// curves maps the ECDSA algorithms to their NIST curves.
var curves = map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()}

// secretBytes maps the HMAC algorithms to their minimum secret size (RFC 7518, section 3.2).
var secretBytes = map[string]int{"HS256": 32, "HS384": 48, "HS512": 64}

// algorithmName normalizes "Ed25519", the name from RFC 9864, to "EdDSA".
func algorithmName(alg string) string {
	if alg == "Ed25519" {
		return "EdDSA"
	}
	return alg
}

// Key is a private key, a public key or a shared secret for one algorithm, with an optional id. The zero value is not a
// valid key. A Key is immutable and safe for concurrent use.
type Key struct{ k *key }

type key struct {
	alg     string
	id      string // kid in tokens and JWKs; may be empty
	private any    // signing key; nil for a public key
	public  any    // verification key; for HMAC, the secret itself
	anyRSA  bool   // set for an RSA JWK without alg in a key file
}

// verifies reports whether the key can verify tokens with this algorithm.
func (k *key) verifies(alg string) bool { return alg == k.alg || k.anyRSA && isRSA(alg) }

// GenerateKey returns a new private key for an algorithm, with a random id.
func GenerateKey(alg string) (Key, error) {
	alg = algorithmName(alg)
	var private any
	var err error
	switch {
	case secretBytes[alg] > 0:
		secret := make([]byte, secretBytes[alg])
		rand.Read(secret) // Read never fails.
		private = secret
	case curves[alg] != nil:
		private, err = ecdsa.GenerateKey(curves[alg], rand.Reader)
	case alg == "ES256K":
		private, err = secp256k1.GeneratePrivateKey()
	case alg == "EdDSA":
		_, private, err = ed25519.GenerateKey(rand.Reader)
	case isRSA(alg):
		private, err = rsa.GenerateKey(rand.Reader, minRSABits)
	default:
		err = unknownAlgorithm(alg)
	}
	if err != nil {
		return Key{}, fmt.Errorf("jwt: generate a key: %w", err)
	}
	k, err := newKey(alg, private)
	return k.WithID(rand.Text()[:10]), err
}

// PrivateKey returns the private key or secret with the given bytes:
//
//   - HS256, HS384, HS512: the shared secret, at least 32, 48 or 64 bytes.
//   - ES256, ES384, ES512, ES256K: the scalar, big-endian, 32, 48, 66 or 32 bytes.
//   - EdDSA: the seed of 32 bytes, or an [ed25519.PrivateKey].
//
// RSA keys have no such form; use [ParseKey].
func PrivateKey(alg string, private []byte) (Key, error) {
	return decodeKey(algorithmName(alg), private, parseRawPrivate)
}

// decodeKey decodes a raw key with read and validates it.
func decodeKey(alg string, b []byte, read func(string, []byte) (any, error)) (k Key, err error) {
	raw, err := read(alg, b)
	if err == nil {
		k, err = newKey(alg, raw)
	}
	if err != nil {
		return Key{}, fmt.Errorf("jwt: key for %s: %w", quote(alg), err)
	}
	return k, nil
}

func parseRawPrivate(alg string, b []byte) (any, error) {
	switch {
	case secretBytes[alg] > 0:
		return bytes.Clone(b), nil
	case curves[alg] != nil:
		return ecdsa.ParseRawPrivateKey(curves[alg], b)
	case alg == "ES256K":
		return privateK256(b)
	case alg == "EdDSA" && len(b) == ed25519.SeedSize:
		return ed25519.NewKeyFromSeed(b), nil
	case alg == "EdDSA" && len(b) == ed25519.PrivateKeySize:
		k := ed25519.NewKeyFromSeed(b[:ed25519.SeedSize])
		if !bytes.Equal(k, b) {
			return nil, errors.New("the second half is not the public key of the first")
		}
		return k, nil
	case alg == "EdDSA":
		return nil, fmt.Errorf("%s, want %d or %d", humanize.Count(len(b), "byte"), ed25519.SeedSize, ed25519.PrivateKeySize)
	case methods[alg] != nil:
		return nil, errors.New("an RSA key has no raw form; use PEM or JWK")
	}
	return nil, unknownAlgorithm(alg)
}

// PublicKey returns the public key with the given bytes:
//
//   - ES256, ES384, ES512, ES256K: the point (SEC 1), compressed or uncompressed.
//   - EdDSA: the 32 bytes of an [ed25519.PublicKey].
//
// RSA keys have no raw form; use [ParseKey]. For HMAC secrets, use [PrivateKey].
func PublicKey(alg string, public []byte) (Key, error) {
	return decodeKey(algorithmName(alg), public, parseRawPublic)
}

func parseRawPublic(alg string, b []byte) (any, error) {
	switch {
	case curves[alg] != nil:
		return parsePoint(curves[alg], b)
	case alg == "ES256K":
		return secp256k1.ParsePubKey(b)
	case alg == "EdDSA" && len(b) == ed25519.PublicKeySize:
		return ed25519.PublicKey(bytes.Clone(b)), nil
	case alg == "EdDSA":
		return nil, fmt.Errorf("%s, want %d", humanize.Count(len(b), "byte"), ed25519.PublicKeySize)
	case secretBytes[alg] > 0:
		return nil, errors.New("the algorithm has a shared secret and no public keys")
	case methods[alg] != nil:
		return nil, errors.New("an RSA key has no raw form; use PEM or JWK")
	}
	return nil, unknownAlgorithm(alg)
}

// parsePoint decodes a compressed or uncompressed point.
func parsePoint(curve elliptic.Curve, b []byte) (*ecdsa.PublicKey, error) {
	if len(b) > 0 && (b[0] == 2 || b[0] == 3) {
		x, y := elliptic.UnmarshalCompressed(curve, b)
		if x == nil {
			return nil, fmt.Errorf("%s are not a compressed point on %s", humanize.Count(len(b), "byte"), curve.Params().Name)
		}
		size := (curve.Params().BitSize + 7) / 8
		b = append([]byte{4}, make([]byte, 2*size)...)
		x.FillBytes(b[1 : 1+size])
		y.FillBytes(b[1+size:])
	}
	return ecdsa.ParseUncompressedPublicKey(curve, b)
}

// newKey validates a private key, a public key or a secret. An empty alg selects the default algorithm of the key's
// type.
func newKey(alg string, k any) (Key, error) {
	out := &key{alg: alg}
	switch k := k.(type) {
	case []byte:
		out.private, out.public = k, k
	case *ecdsa.PrivateKey:
		out.private, out.public = k, &k.PublicKey
	case *secp256k1.PrivateKey:
		out.private, out.public = k, k.PubKey()
	case ed25519.PrivateKey:
		out.private, out.public = k, k.Public()
	case *rsa.PrivateKey:
		out.private, out.public = k, &k.PublicKey
	default:
		out.public = k
	}
	defaultAlg, err := defaultAlgorithm(out.public)
	if err != nil {
		return Key{}, err
	}
	out.alg = cmp.Or(out.alg, defaultAlg)
	if err := out.checkAlgorithm(defaultAlg); err != nil {
		return Key{}, err
	}
	return Key{out}, nil
}

// defaultAlgorithm returns the algorithm for a key that does not specify an algorithm.
func defaultAlgorithm(public any) (string, error) {
	switch k := public.(type) {
	case []byte:
		for _, alg := range []string{"HS512", "HS384", "HS256"} {
			if len(k) >= secretBytes[alg] {
				return alg, nil
			}
		}
		return "", fmt.Errorf("the secret has %s, want at least %d", humanize.Count(len(k), "byte"), secretBytes["HS256"])
	case *ecdsa.PublicKey:
		for alg, curve := range curves {
			if k.Curve == curve {
				return alg, nil
			}
		}
		return "", fmt.Errorf("no algorithm uses the curve %s", k.Curve.Params().Name)
	case *secp256k1.PublicKey:
		return "ES256K", nil
	case ed25519.PublicKey:
		return "EdDSA", nil
	case *rsa.PublicKey:
		if n := k.N.BitLen(); n < minRSABits {
			return "", fmt.Errorf("the RSA key has %d bits, want at least %d", n, minRSABits)
		}
		return "RS256", nil
	}
	return "", fmt.Errorf("unsupported key type %T", public)
}

// checkAlgorithm returns an error if the key cannot be used with k.alg. defaultAlg is the default algorithm of its
// type.
func (k *key) checkAlgorithm(defaultAlg string) error {
	secret, shared := k.public.([]byte)
	switch need := secretBytes[k.alg]; {
	case methods[k.alg] == nil:
		return unknownAlgorithm(k.alg)
	case shared && need > 0:
		if len(secret) < need {
			return fmt.Errorf("the secret has %s, want at least %d for %s", humanize.Count(len(secret), "byte"), need, k.alg)
		}
	case isRSA(defaultAlg) && isRSA(k.alg), defaultAlg == k.alg:
	default:
		return fmt.Errorf("a key for %s cannot be used for %s", defaultAlg, k.alg)
	}
	return nil
}

func unknownAlgorithm(alg string) error {
	return fmt.Errorf("the algorithm is %s, want ES256, ES384, ES512, ES256K, EdDSA, RS256, RS384, RS512, PS256, PS384, PS512, "+
		"HS256, HS384 or HS512", quote(alg))
}

// Algorithm returns the algorithm of the key, such as ES256.
func (k Key) Algorithm() string {
	if k.k == nil {
		return ""
	}
	return k.k.alg
}

// ID returns the id of the key (kid), or "" if it has none. A token names the id of its signing key, and validators
// skip keys with a different id.
func (k Key) ID() string {
	if k.k == nil {
		return ""
	}
	return k.k.id
}

// WithID returns a copy of the key with the given id.
func (k Key) WithID(id string) Key {
	if k.k == nil {
		return k
	}
	out := *k.k
	out.id = id
	return Key{&out}
}

// WithAlgorithm returns a copy of the key for another algorithm. An RSA key supports RS256, RS384, RS512, PS256, PS384
// and PS512. A secret of sufficient size supports HS256, HS384 and HS512. Other keys support only one algorithm.
func (k Key) WithAlgorithm(alg string) (Key, error) {
	if k.k == nil {
		return k, errNoKey
	}
	out := *k.k
	out.alg = algorithmName(alg)
	defaultAlg, err := defaultAlgorithm(out.public)
	if err == nil {
		err = out.checkAlgorithm(defaultAlg)
	}
	if err != nil {
		return Key{}, fmt.Errorf("jwt: %w", err)
	}
	return Key{&out}, nil
}

// IsPrivate reports whether the key can sign.
func (k Key) IsPrivate() bool { return k.k != nil && k.k.private != nil }

// Public returns the public part of the key. It fails for HMAC secrets.
func (k Key) Public() (Key, error) {
	if k.k == nil {
		return k, errNoKey
	}
	if _, shared := k.k.public.([]byte); shared {
		return Key{}, fmt.Errorf("jwt: a secret for %s has no public part", k.k.alg)
	}
	out := *k.k
	out.private = nil
	return Key{&out}, nil
}

// Crypto returns the underlying key, such as an [ed25519.PrivateKey], an [*ecdsa.PublicKey], or a []byte for a secret.
// The caller must not modify it. Crypto returns nil for the zero value.
func (k Key) Crypto() any {
	switch {
	case k.k == nil:
		return nil
	case k.k.private != nil:
		return k.k.private
	}
	return k.k.public
}

var errNoKey = errors.New("jwt: the key is the zero value")

// String describes the key without its secret parts.
func (k Key) String() string {
	if k.k == nil {
		return "no key"
	}
	parts := []string{"public key"}
	if k.k.private != nil {
		parts[0] = "private key"
	}
	if k.k.id != "" {
		parts = append(parts, quote(k.k.id))
	}
	return strings.Join(append(parts, "for", k.k.alg), " ")
}

// GoString describes the key without its secret parts, for the %#v verb.
func (k Key) GoString() string { return "jwt.Key(" + k.String() + ")" }
