package jwt

import (
	"crypto/sha256"
	"errors"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"
	jose "github.com/golang-jwt/jwt/v5"
)

// es256k implements ECDSA with secp256k1 and SHA-256 (RFC 8812), which golang-jwt lacks.
type es256k struct{}

var _ jose.SigningMethod = es256k{}

func (es256k) Alg() string { return "ES256K" }

// Sign returns r and s, 32 bytes each.
func (es256k) Sign(text string, key any) ([]byte, error) {
	k, ok := key.(*secp256k1.PrivateKey)
	if !ok {
		return nil, jose.ErrInvalidKeyType
	}
	hash := sha256.Sum256([]byte(text))
	return ecdsa.SignCompact(k, hash[:], true)[1:], nil // Drop the recovery byte.
}

func (es256k) Verify(text string, signature []byte, key any) error {
	k, ok := key.(*secp256k1.PublicKey)
	if !ok {
		return jose.ErrInvalidKeyType
	}
	var r, s secp256k1.ModNScalar
	if len(signature) != 64 || r.SetByteSlice(signature[:32]) || s.SetByteSlice(signature[32:]) {
		return jose.ErrSignatureInvalid
	}
	hash := sha256.Sum256([]byte(text))
	if !ecdsa.NewSignature(&r, &s).Verify(hash[:], k) {
		return jose.ErrSignatureInvalid
	}
	return nil
}

func privateK256(b []byte) (*secp256k1.PrivateKey, error) {
	var n secp256k1.ModNScalar
	if len(b) != secp256k1.PrivKeyBytesLen || n.SetByteSlice(b) || n.IsZero() {
		return nil, errors.New("invalid secp256k1 private key")
	}
	return secp256k1.NewPrivateKey(&n), nil
}
