package snp

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"github.com/mosaik-go/mosaik/tickets/attest"
)

// Offsets in the ATTESTATION_REPORT structure of AMD publication 56860. Integers are little-endian.
const (
	atPolicy       = 0x008
	atVMPL         = 0x030
	atAlgorithm    = 0x034
	atCurrentTCB   = 0x038
	atSigner       = 0x048 // bits 2 to 4 select the signing key
	atData         = 0x050
	atReportedTCB  = 0x180
	atFamily       = 0x188 // CPU family, followed by the model; since version 3
	atChip         = 0x1a0
	atCommittedTCB = 0x1e0
	atLaunchTCB    = 0x1f0
	atSignature    = 0x2a0 // R, S and zero padding; covers all preceding bytes
	numberSize     = 72
	reportSize     = 0x4a0

	policyMigration = 1 << 18
	policyDebug     = 1 << 19
)

// report is an attestation report, in which the processor's firmware describes a guest.
type report [reportSize]byte

// parseReport checks the format of a report, but not its signature. It also returns the bytes that follow the report.
func parseReport(text []byte) (r *report, rest []byte, err error) {
	if len(text) < reportSize {
		return nil, nil, fmt.Errorf("the report has %d bytes, want %d", len(text), reportSize)
	}
	r = (*report)(text)
	switch version, signer := r.number(0), r.number(atSigner)>>2&7; {
	case version < 2 || version > 5:
		err = fmt.Errorf("the report has version %d, want 2 to 5: later versions need a newer mosaik", version)
	case signer == 1:
		err = errors.New("the report is signed with a VLEK, a cloud provider's key, which is not supported: use a host that signs with its VCEK")
	case signer != 0:
		err = errors.New("the report is not signed with a VCEK: turn MaskChipKey off on the host")
	case r.number(atAlgorithm) != 1:
		err = fmt.Errorf("the report is signed with algorithm %d, want 1, ECDSA with P-384", r.number(atAlgorithm))
	case !zero(r[atSignature+2*numberSize:]):
		err = errors.New("the report is malformed: trailing data after its signature")
	case zero(r[atChip:][:64]):
		err = errors.New("the report has no chip id: turn MaskChipId off on the host")
	default:
		return r, text[reportSize:], nil
	}
	return nil, nil, err
}

func zero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

func (r *report) number(at int) uint32 { return binary.LittleEndian.Uint32(r[at:]) }
func (r *report) data() [64]byte       { return [64]byte(r[atData:]) }

// signer returns the id of the VCEK that must have signed the report.
func (r *report) signer() keyID { return keyID{[64]byte(r[atChip:]), [8]byte(r[atReportedTCB:])} }

func (r *report) registers() map[string]attest.Digest {
	field := func(at, size int) attest.Digest { return bytes.Clone(r[at:][:size]) }
	return map[string]attest.Digest{
		"policy": field(atPolicy, 8), "family_id": field(0x10, 16), "image_id": field(0x20, 16), "measurement": field(0x90, 48),
		"host_data": field(0xc0, 32), "id_key_digest": field(0xe0, 48), "author_key_digest": field(0x110, 48),
	}
}

func (r *report) signedBy(key *ecdsa.PublicKey) bool {
	number := func(at int) *big.Int {
		b := bytes.Clone(r[at:][:numberSize])
		slices.Reverse(b)
		return new(big.Int).SetBytes(b)
	}
	digest := sha512.Sum384(r[:atSignature])
	return ecdsa.Verify(key, digest[:], number(atSignature), number(atSignature+numberSize))
}

// vcekURL returns the URL at which AMD publishes the report's VCEK. It is derived from unverified data, so use it only
// in error messages.
func (r *report) address() string {
	k, product, fmc := r.signer(), "Genoa", ""
	t := k.level(k.tcb)
	switch {
	case k.turin():
		product, fmc = turin, fmt.Sprintf("fmcSPL=%d&", t.FMC)
	case r[atFamily] == 0:
		product = "{Milan,Genoa}"
	case r[atFamily+1] < 0x10:
		product = "Milan"
	}
	return fmt.Sprintf("%s%s/%s?%sblSPL=%d&teeSPL=%d&snpSPL=%d&ucodeSPL=%d", service, product, k.machine(), fmc, t.Bootloader, t.TEE, t.SNP, t.Microcode)
}
