package jwt

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
)

// octets is a binary JWK member. It is encoded as unpadded base64url, and decoded from any variant of base64.
type octets []byte

func (o octets) MarshalText() ([]byte, error) {
	return base64.RawURLEncoding.AppendEncode(nil, o), nil
}

func (o *octets) UnmarshalText(text []byte) error {
	b, ok := decodeBase64(string(text))
	if !ok {
		return errors.New("a value is not base64")
	}
	*o = b
	return nil
}

var urlAlphabet = strings.NewReplacer("+", "-", "/", "_")

// decodeBase64 decodes base64 with either alphabet, with or without padding.
func decodeBase64(text string) ([]byte, bool) {
	b, err := base64.RawURLEncoding.DecodeString(urlAlphabet.Replace(strings.TrimRight(text, "=")))
	if err != nil {
		return nil, false // Discard the partial result.
	}
	return b, true
}

// jwk is a JSON Web Key (RFC 7517, RFC 7518 section 6, RFC 8037).
type jwk struct {
	Type       string   `json:"kty"`
	Curve      string   `json:"crv,omitempty"`
	X          octets   `json:"x,omitempty"`
	Y          octets   `json:"y,omitempty"`
	N          octets   `json:"n,omitempty"`
	E          octets   `json:"e,omitempty"`
	D          octets   `json:"d,omitempty"`
	P          octets   `json:"p,omitempty"`
	Q          octets   `json:"q,omitempty"`
	DP         octets   `json:"dp,omitempty"`
	DQ         octets   `json:"dq,omitempty"`
	QI         octets   `json:"qi,omitempty"`
	K          octets   `json:"k,omitempty"`
	ID         string   `json:"kid,omitempty"`
	Algorithm  string   `json:"alg,omitempty"`
	Use        string   `json:"use,omitempty"`
	Operations []string `json:"key_ops,omitempty"`
}

// jwkCurves maps an algorithm to the name of its curve in a JWK.
var jwkCurves = map[string]string{"ES256": "P-256", "ES384": "P-384", "ES512": "P-521", "ES256K": "secp256k1", "EdDSA": "Ed25519"}

// isSigningKey reports whether the members use and key_ops permit signatures. SPIFFE bundles mark their JWT keys with
// "jwt-svid".
func (j *jwk) isSigningKey() bool {
	return (j.Use == "" || j.Use == "sig" || j.Use == "jwt-svid") &&
		(len(j.Operations) == 0 || slices.Contains(j.Operations, "sign") || slices.Contains(j.Operations, "verify"))
}

// key returns the key that the JWK describes.
func (j *jwk) key() (Key, error) {
	if !j.isSigningKey() {
		return Key{}, fmt.Errorf("the key %s is not for signatures", quote(j.ID))
	}
	raw, err := j.parse()
	if err != nil {
		return Key{}, fmt.Errorf("JWK: %w", err)
	}
	k, err := newKey(algorithmName(j.Algorithm), raw)
	if err != nil {
		return Key{}, err
	}
	k.k.id, k.k.anyRSA = j.ID, j.Type == "RSA" && j.Algorithm == ""
	return k, nil
}

func (j *jwk) parse() (any, error) {
	switch j.Type {
	case "oct":
		return []byte(j.K), nil
	case "RSA":
		return j.rsa()
	case "EC", "OKP":
		alg := ""
		for a, curve := range jwkCurves {
			if curve == j.Curve && (a == "EdDSA") == (j.Type == "OKP") {
				alg = a
			}
		}
		if alg == "" {
			return nil, fmt.Errorf("no algorithm uses the curve %s (crv)", quote(j.Curve))
		}
		point := []byte(j.X)
		if j.Type == "EC" {
			point = slices.Concat([]byte{4}, j.X, j.Y)
		}
		public, err := parseRawPublic(alg, point)
		if err != nil || len(j.D) == 0 {
			return public, err
		}
		private, err := parseRawPrivate(alg, j.D)
		if err != nil {
			return nil, err
		}
		k, err := newKey(alg, private)
		if err == nil && !bytes.Equal(jwkOf(k.k.public).canonical(), jwkOf(public).canonical()) {
			err = errors.New("the private part (d) belongs to another public key")
		}
		return private, err
	}
	return nil, fmt.Errorf("the type (kty) is %s, want EC, OKP, RSA or oct", quoteList([]string{j.Type}))
}

func (j *jwk) rsa() (any, error) {
	number := func(b []byte) *big.Int { return new(big.Int).SetBytes(b) }
	if len(j.E) == 0 || len(j.E) > 4 || len(j.N) == 0 || len(j.N) > 2048 {
		return nil, errors.New("the modulus (n) or the exponent (e) is missing or too long")
	}
	public := rsa.PublicKey{N: number(j.N), E: int(number(j.E).Int64())}
	switch {
	case public.E < 3 || public.E&1 == 0:
		return nil, fmt.Errorf("the exponent (e) is %d", public.E)
	case len(j.D) == 0:
		return &public, nil
	case len(j.P) == 0 || len(j.Q) == 0:
		return nil, errors.New("a private RSA key needs its primes (p, q)")
	}
	k := &rsa.PrivateKey{PublicKey: public, D: number(j.D), Primes: []*big.Int{number(j.P), number(j.Q)}}
	if err := k.Validate(); err != nil {
		return nil, err
	}
	k.Precompute()
	return k, nil
}

// jwkOf returns the JWK of a public key or an HMAC secret.
func jwkOf(public any) *jwk {
	point := func(curve string, b []byte) *jwk { // b is an uncompressed point: 0x04, X, Y.
		size := len(b) / 2
		return &jwk{Type: "EC", Curve: curve, X: b[1 : 1+size], Y: b[1+size:]}
	}
	switch k := public.(type) {
	case []byte:
		return &jwk{Type: "oct", K: k}
	case *ecdsa.PublicKey:
		b, err := k.Bytes()
		if err != nil {
			panic(fmt.Sprintf("jwt: cannot encode a validated key: %v", err))
		}
		return point(k.Params().Name, b)
	case *secp256k1.PublicKey:
		return point("secp256k1", k.SerializeUncompressed())
	case ed25519.PublicKey:
		return &jwk{Type: "OKP", Curve: "Ed25519", X: octets(k)}
	case *rsa.PublicKey:
		return &jwk{Type: "RSA", N: k.N.Bytes(), E: big.NewInt(int64(k.E)).Bytes()}
	}
	panic(fmt.Sprintf("jwt: unexpected key type %T", public))
}

// canonical returns the canonical encoding of the members that identify the key (RFC 7638).
func (j *jwk) canonical() []byte {
	j = &jwk{Type: j.Type, Curve: j.Curve, X: j.X, Y: j.Y, N: j.N, E: j.E, K: j.K}
	text, err := json.Marshal(j)
	var members map[string]string // json.Marshal sorts the keys of a map.
	if err == nil {
		err = json.Unmarshal(text, &members)
	}
	if err == nil {
		text, err = json.Marshal(members)
	}
	if err != nil {
		panic(fmt.Sprintf("jwt: write a JWK: %v", err))
	}
	return text
}

func (j *jwk) thumbprint() string {
	sum := sha256.Sum256(j.canonical())
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// JWK encodes the key as a JSON Web Key (RFC 7517), including its private part. [ParseKey] decodes it. To create a file
// for [KeyFile], put several JWKs into a set: {"keys": […]}.
func (k Key) JWK() ([]byte, error) {
	if k.k == nil {
		return nil, errNoKey
	}
	j := jwkOf(k.k.public)
	j.ID, j.Algorithm = k.k.id, k.k.alg
	switch p := k.k.private.(type) {
	case *ecdsa.PrivateKey:
		d, err := p.Bytes()
		if err != nil {
			return nil, fmt.Errorf("jwt: %w", err)
		}
		j.D = d
	case *secp256k1.PrivateKey:
		j.D = p.Serialize()
	case ed25519.PrivateKey:
		j.D = p.Seed()
	case *rsa.PrivateKey:
		if len(p.Primes) != 2 {
			return nil, fmt.Errorf("jwt: the RSA key has %d primes, want 2", len(p.Primes))
		}
		p.Precompute()
		j.D, j.P, j.Q = p.D.Bytes(), p.Primes[0].Bytes(), p.Primes[1].Bytes()
		j.DP, j.DQ, j.QI = p.Precomputed.Dp.Bytes(), p.Precomputed.Dq.Bytes(), p.Precomputed.Qinv.Bytes()
	}
	return json.Marshal(j)
}
