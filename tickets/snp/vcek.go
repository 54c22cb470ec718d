package snp

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/asn1"
	"encoding/hex"
	"fmt"
	"slices"
)

const (
	turin       = "Turin"
	maxVCEKSize = 4 << 10 // in bytes; AMD's certificates have about 1,350
)

// TCB is the firmware level of a host: the security version of each component of its trusted computing base. AMD's
// security bulletins name the versions that fix a vulnerability.
type TCB struct {
	FMC                             uint8 // Turin only
	Bootloader, TEE, SNP, Microcode uint8
}

// String formats the versions like a Go composite literal.
func (t TCB) String() string {
	fmc := ""
	if t.FMC > 0 {
		fmc = fmt.Sprintf("FMC: %d, ", t.FMC)
	}
	return fmt.Sprintf("{%sBootloader: %d, TEE: %d, SNP: %d, Microcode: %d}", fmc, t.Bootloader, t.TEE, t.SNP, t.Microcode)
}

// below reports whether any version in t is lower than the corresponding version in m.
func (t TCB) below(m TCB) bool {
	return t.FMC < m.FMC || t.Bootloader < m.Bootloader || t.TEE < m.TEE || t.SNP < m.SNP || t.Microcode < m.Microcode
}

// keyID identifies a VCEK, in the encoding that reports use.
type keyID struct {
	chip [64]byte // Turin uses 8 bytes and pads with zeros.
	tcb  [8]byte
}

func (k keyID) isTurin() bool { return allZero(k.chip[8:]) }

// chipID returns the id of the processor in AMD's hexadecimal form.
func (k keyID) chipID() string {
	if k.isTurin() {
		return hex.EncodeToString(k.chip[:8])
	}
	return hex.EncodeToString(k.chip[:])
}

// decodeTCB decodes a TCB from a report of this processor. The layout depends on the product.
func (k keyID) decodeTCB(b [8]byte) TCB {
	if k.isTurin() {
		return TCB{FMC: b[0], Bootloader: b[1], TEE: b[2], SNP: b[3], Microcode: b[7]}
	}
	return TCB{Bootloader: b[0], TEE: b[1], SNP: b[6], Microcode: b[7]}
}

// vcek is a parsed VCEK certificate whose signature has not been verified.
type vcek struct {
	*x509.Certificate
	id  keyID
	key *ecdsa.PublicKey
}

// parseVCEK parses a DER certificate with the extensions of AMD publication 57230.
func parseVCEK(der []byte) (*vcek, error) {
	if len(der) > maxVCEKSize {
		return nil, fmt.Errorf("the VCEK has %d bytes, want at most %d", len(der), maxVCEKSize)
	}
	c, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("the VCEK is malformed: %w", err)
	}
	k := &vcek{Certificate: c}
	k.key, _ = c.PublicKey.(*ecdsa.PublicKey)
	if k.key == nil || k.key.Curve != elliptic.P384() {
		return nil, fmt.Errorf("the certificate %.64q is not a VCEK: its key is not on P-384", c.Subject.CommonName)
	}
	chip := extension(c, 4) // raw bytes, not ASN.1
	copy(k.id.chip[:], chip)
	if len(chip) != len(k.id.chipID())/2 {
		return nil, fmt.Errorf("the certificate %.64q is not a VCEK: it has no chip id", c.Subject.CommonName)
	}
	parts := [8]int{1, 2, 4, 5, 6, 7, 3, 8} // the extension number for each byte of a TCB
	if k.id.isTurin() {
		parts = [8]int{9, 1, 2, 3, 5, 6, 7, 8}
	}
	for i, part := range parts {
		var version int
		if rest, err := asn1.Unmarshal(extension(c, 3, part), &version); err != nil || len(rest) > 0 || version < 0 || version > 255 {
			return nil, fmt.Errorf("the certificate %.64q is not a VCEK: it has no TCB", c.Subject.CommonName)
		}
		k.id.tcb[i] = byte(version)
	}
	return k, nil
}

// extension returns the value of the extension with the given suffix under AMD's OID, or nil.
func extension(c *x509.Certificate, suffix ...int) []byte {
	oid := slices.Concat([]int{1, 3, 6, 1, 4, 1, 3704, 1}, suffix)
	for _, e := range c.Extensions {
		if e.Id.Equal(oid) {
			return e.Value
		}
	}
	return nil
}
