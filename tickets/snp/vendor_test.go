package snp

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha512"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

const day = 24 * time.Hour

// signer is a certificate with its private key.
type signer struct {
	*x509.Certificate
	key *ecdsa.PrivateKey
}

var serials atomic.Int64

func newKey(c elliptic.Curve) *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(c, rand.Reader)) }

// certify returns a certificate that is valid for a year. Without extensions, it is a CA certificate.
func certify(name string, key *ecdsa.PrivateKey, from time.Time, by *signer, extensions ...pkix.Extension) signer {
	c := &x509.Certificate{SerialNumber: big.NewInt(serials.Add(1)), Subject: pkix.Name{CommonName: name},
		NotBefore: from, NotAfter: from.Add(365 * day), ExtraExtensions: extensions}
	if len(extensions) == 0 {
		c.IsCA, c.BasicConstraintsValid, c.KeyUsage = true, true, x509.KeyUsageCertSign|x509.KeyUsageCRLSign
	}
	if by == nil {
		by = &signer{c, key}
	}
	return signer{must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, c, by.Certificate, key.Public(), by.key)))), key}
}

// vendor simulates AMD and one host. Its CAs use P-256 keys, which are fast to generate; the real reports cover RSA. It
// hard-codes the report layout, so that a wrong constant in the package fails a test.
type vendor struct {
	product  string
	now      time.Time
	ark, ask signer
	key      *ecdsa.PrivateKey // the processor's key

	body          []byte         // signed part of each report
	chip          []byte         // chip id in the VCEK
	versions      map[int]int    // TCB in the VCEK, by extension number
	from          time.Time      // start of the VCEK's validity
	crlFrom       time.Time      // issue time of the revocation list, which is valid for 30 days
	revoked       []signer       // certificates on the revocation list
	withholdsVCEK bool           // whether the host withholds the VCEK from guests
	collateral    [][]byte       // additional collateral files
	minimum       map[string]TCB // minimum TCB of the verifier
}

func newVendor(product string) *vendor {
	v := &vendor{product: product, now: time.Now().Truncate(time.Second), key: newKey(elliptic.P384()), body: make([]byte, 672)}
	v.from, v.crlFrom = v.now.Add(-day), v.now.Add(-day)
	v.ark = certify("ARK-"+product, newKey(elliptic.P256()), v.from, nil)
	v.ask = certify("SEV-"+product, newKey(elliptic.P256()), v.from, &v.ark)
	v.chip, v.versions = bytes.Repeat([]byte{0xab}, 64), map[int]int{1: 3, 2: 4, 3: 5, 4: 0, 5: 0, 6: 0, 7: 0, 8: 200}
	least, tcb := TCB{0, 3, 4, 5, 200}, []byte{3, 4, 0, 0, 0, 0, 5, 200}
	if product == "Turin" {
		delete(v.versions, 4)
		v.chip, v.versions[9], least.FMC, tcb = v.chip[:8], 2, 2, []byte{2, 3, 4, 5, 0, 0, 0, 200}
	}
	v.minimum = map[string]TCB{product: least}
	v.body[0], v.body[10], v.body[0x34], v.body[0x90] = 3, 3, 1, 0x77
	copy(v.body[0x038:], tcb)
	copy(v.body[0x180:], tcb)
	copy(v.body[0x1e0:], tcb)
	copy(v.body[0x1f0:], tcb)
	copy(v.body[0x1a0:], v.chip)
	return v
}

func (v *vendor) vcek() []byte {
	extensions := []pkix.Extension{{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 3704, 1, 4}, Value: v.chip}}
	for n, version := range v.versions {
		extensions = append(extensions, pkix.Extension{Id: asn1.ObjectIdentifier{1, 3, 6, 1, 4, 1, 3704, 1, 3, n}, Value: must(asn1.Marshal(version))})
	}
	return certify("SEV-VCEK", v.key, v.from, &v.ask, extensions...).Raw
}

func (v *vendor) report(data [64]byte) []byte {
	out := append(bytes.Clone(v.body), make([]byte, 512)...)
	copy(out[0x50:], data[:])
	digest := sha512.Sum384(out[:672])
	r, s, err := ecdsa.Sign(rand.Reader, v.key, digest[:])
	for i, n := range []*big.Int{must(r, err), s} {
		slices.Reverse(n.FillBytes(out[672+72*i:][:72]))
	}
	return out
}

func (v *vendor) quote(data [64]byte) []byte {
	if v.withholdsVCEK {
		return v.report(data)
	}
	return append(v.report(data), v.vcek()...)
}

func (v *vendor) crl() []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: v.crlFrom, NextUpdate: v.crlFrom.Add(30 * day)}
	for _, s := range v.revoked {
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: s.SerialNumber, RevocationTime: v.crlFrom})
	}
	return must(x509.CreateRevocationList(rand.Reader, list, v.ark.Certificate, v.ark.key))
}

func (v *vendor) roots() Option { return Roots(v.ark.Certificate, v.ask.Certificate) }

// options writes the collateral to a directory, and returns the verifier's options except for Roots.
func (v *vendor) options(t testing.TB) (opts []Option, dir string) {
	dir = t.TempDir()
	write(t, dir, "list.crl", v.crl())
	for i, text := range v.collateral {
		write(t, dir, string(rune('a'+i))+".der", text)
	}
	for product, least := range v.minimum {
		opts = append(opts, MinTCB(product, least))
	}
	return append(opts, Collateral(dir)), dir
}

func write(t testing.TB, dir, name string, text []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func asPEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

// certTable returns a host's certificate table that contains an unrelated certificate, the VCEK and padding.
func certTable(vcek []byte) []byte {
	le, other := binary.LittleEndian, make([]byte, 1600)
	out := le.AppendUint32(le.AppendUint32(bytes.Repeat([]byte{1}, 16), 72), 1600)
	out = append(out, 0x63, 0xda, 0x75, 0x8d, 0xe6, 0x64, 0x45, 0x64, 0xad, 0xc5, 0xf4, 0xb9, 0x3b, 0xe8, 0xac, 0xcd)
	out = le.AppendUint32(le.AppendUint32(out, 72+1600), uint32(len(vcek)))
	return slices.Concat(out, make([]byte, 24), other, vcek, make([]byte, 100))
}
