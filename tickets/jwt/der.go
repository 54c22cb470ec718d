package jwt

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
)

// Package x509 supports neither secp256k1 nor compressed points. These are the ASN.1 structures in which OpenSSL writes
// such keys: RFC 5280 for public keys, and RFC 5208 and RFC 5915 for private keys.
type (
	spki struct {
		Algorithm pkix.AlgorithmIdentifier
		Public    asn1.BitString
	}
	pkcs8 struct {
		Version   int
		Algorithm pkix.AlgorithmIdentifier
		Private   []byte
	}
	sec1 struct {
		Version int
		Private []byte
		Curve   asn1.ObjectIdentifier `asn1:"optional,explicit,tag:0"`
		Public  asn1.BitString        `asn1:"optional,explicit,tag:1"`
	}
)

// curveAlgorithms maps the OID of a curve to its signature algorithm.
var curveAlgorithms = map[string]string{"1.2.840.10045.3.1.7": "ES256", "1.3.132.0.34": "ES384", "1.3.132.0.35": "ES512", "1.3.132.0.10": "ES256K"}

// parseDER returns the key in a DER structure, or nil if there is none.
func parseDER(der []byte) any {
	if len(der) == 0 || der[0] != 0x30 { // ASN.1 SEQUENCE
		return nil
	}
	if k, err := x509.ParsePKIXPublicKey(der); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS8PrivateKey(der); err == nil {
		return k
	}
	if k, err := x509.ParseECPrivateKey(der); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS1PrivateKey(der); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS1PublicKey(der); err == nil {
		return k
	}
	return parseECDER(der)
}

// parseECDER parses the elliptic curve keys that package x509 does not support.
func parseECDER(der []byte) any {
	var public spki
	if unmarshalExact(der, &public) {
		if k, err := parseRawPublic(curveOf(public.Algorithm), public.Public.RightAlign()); err == nil {
			return k
		}
		return nil
	}
	var outer pkcs8
	alg := ""
	if unmarshalExact(der, &outer) {
		der, alg = outer.Private, curveOf(outer.Algorithm)
	}
	var inner sec1
	if !unmarshalExact(der, &inner) {
		return nil
	}
	if alg == "" {
		alg = curveAlgorithms[inner.Curve.String()]
	}
	if alg != "ES256K" { // Package x509 supports the other curves, so the key is invalid.
		return nil
	}
	if k, err := parseRawPrivate(alg, inner.Private); err == nil {
		return k
	}
	return nil
}

func unmarshalExact(der []byte, into any) bool {
	rest, err := asn1.Unmarshal(der, into)
	return err == nil && len(rest) == 0
}

func curveOf(a pkix.AlgorithmIdentifier) string {
	var curve asn1.ObjectIdentifier
	if !unmarshalExact(a.Parameters.FullBytes, &curve) {
		return ""
	}
	return curveAlgorithms[curve.String()]
}
