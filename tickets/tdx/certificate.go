package tdx

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/sha256"
	"crypto/x509"
	_ "embed" // for Intel's certificate
	"encoding/asn1"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"time"
)

// intelRoot is the root certificate for TDX, "Intel SGX Root CA". It expires at the end of 2049.
//
//go:embed intel.pem
var intelRoot []byte

func parseRoot(data []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(data)
	if block == nil {
		return nil, errors.New("the root certificate is not PEM")
	}
	return x509.ParseCertificate(block.Bytes)
}

// maxChain is the maximum length of a certificate chain: leaf, intermediate and root.
const maxChain = 3

// parseChain parses a PEM certificate chain, leaf first.
func parseChain(data []byte) (chain []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		block, data = pem.Decode(data)
		if block == nil {
			break
		}
		if len(chain) == maxChain {
			return nil, fmt.Errorf("more than %d certificates", maxChain)
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err == nil {
			_, err = p256Key(cert) // Reject other key types, because verifying a signature with a huge key is slow.
		}
		if err != nil {
			return nil, err
		}
		chain = append(chain, cert)
	}
	if len(bytes.Trim(data, "\r\n\x00")) > 0 {
		return nil, errors.New("trailing data after the certificates")
	}
	if len(chain) < 2 {
		return nil, fmt.Errorf("the chain has %d certificates, want 2 or %d", len(chain), maxChain)
	}
	return chain, nil
}

// verifyChain checks that each certificate is signed by the next, and that the last certificate is a trusted root, at
// the time now. It returns the root.
func (s *settings) verifyChain(chain []*x509.Certificate, now time.Time) (*x509.Certificate, error) {
	roots, intermediates := x509.NewCertPool(), x509.NewCertPool()
	for _, root := range s.Roots {
		roots.AddCert(root)
	}
	for _, c := range chain[1 : len(chain)-1] {
		intermediates.AddCert(c)
	}
	found, err := chain[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if err != nil {
		return nil, err
	}
	if root := chain[len(chain)-1]; len(found[0]) == len(chain) && found[0][len(chain)-1].Equal(root) {
		return root, nil
	}
	return nil, errors.New("the chain does not end with the root certificate")
}

// signedBy verifies an ECDSA P-256 signature with SHA-256. The signature consists of R and S, 32 bytes each.
func signedBy(key *ecdsa.PublicKey, message, signature []byte) bool {
	if len(signature) != 64 {
		return false
	}
	digest := sha256.Sum256(message)
	return ecdsa.Verify(key, digest[:], new(big.Int).SetBytes(signature[:32]), new(big.Int).SetBytes(signature[32:]))
}

// p256Key returns the public key of a certificate, which must be on P-256.
func p256Key(c *x509.Certificate) (*ecdsa.PublicKey, error) {
	key, ok := c.PublicKey.(*ecdsa.PublicKey)
	if !ok || key.Curve != elliptic.P256() {
		return nil, fmt.Errorf("the key of %s is not on P-256", c.Subject.CommonName)
	}
	return key, nil
}

// processor holds the SGX extension of a PCK certificate, which certifies the key of one processor.
type processor struct {
	model  string // FMSPC (family, model, stepping and platform), 12 hex digits
	pce    string // id of the provisioning certification enclave, 4 hex digits
	hostID string // platform provisioning id (PPID), 32 hex digits
	svn    [16]int
	pceSVN int
}

var (
	oidProcessor = asn1.ObjectIdentifier{1, 2, 840, 113741, 1, 13, 1} // The OIDs of the fields extend this OID.
	fieldPPID    = 1
	fieldLevel   = 2 // Subfields 1 to 16 are svn, and subfield 17 is pceSVN.
	fieldPCE     = 3
	fieldModel   = 4
)

// field is one field of the SGX extension.
type field struct {
	ID    asn1.ObjectIdentifier
	Value asn1.RawValue
}

func (f *field) number() int {
	if len(f.ID) == 0 {
		return 0
	}
	return f.ID[len(f.ID)-1]
}

var errNoProcessor = errors.New("the certificate is not a PCK certificate")

func processorOf(c *x509.Certificate) (p processor, err error) {
	for _, e := range c.Extensions {
		if e.Id.Equal(oidProcessor) {
			return parseProcessor(e.Value)
		}
	}
	return p, errNoProcessor
}

// parseProcessor parses the SGX extension.
func parseProcessor(der []byte) (p processor, err error) {
	var all []field
	if rest, err := asn1.Unmarshal(der, &all); err != nil || len(rest) > 0 {
		return p, errNoProcessor
	}
	levels := 0
	for _, f := range all {
		switch f.number() {
		case fieldPPID:
			p.hostID = hex.EncodeToString(f.Value.Bytes)
		case fieldPCE:
			p.pce = hex.EncodeToString(f.Value.Bytes)
		case fieldModel:
			p.model = hex.EncodeToString(f.Value.Bytes)
		case fieldLevel:
			var parts []field
			if _, err := asn1.Unmarshal(f.Value.FullBytes, &parts); err != nil {
				return p, errNoProcessor
			}
			for _, part := range parts {
				n := part.number()
				if n < 1 || n > len(p.svn)+1 {
					continue
				}
				var svn int
				if _, err := asn1.Unmarshal(part.Value.FullBytes, &svn); err != nil || svn < 0 {
					return p, errNoProcessor
				}
				levels++
				if n <= len(p.svn) {
					p.svn[n-1] = svn
				} else {
					p.pceSVN = svn
				}
			}
		}
	}
	if levels != len(p.svn)+1 || len(p.hostID) != 32 || len(p.pce) != 4 || len(p.model) != 12 {
		return p, errNoProcessor
	}
	return p, nil
}
