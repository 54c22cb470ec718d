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
	offsetPolicy       = 0x008
	offsetVMPL         = 0x030
	offsetAlgorithm    = 0x034
	offsetCurrentTCB   = 0x038
	offsetSigner       = 0x048 // bits 2 to 4 select the signing key
	offsetData         = 0x050
	offsetReportedTCB  = 0x180
	offsetFamily       = 0x188 // CPU family, followed by the model; since version 3
	offsetChipID       = 0x1a0
	offsetCommittedTCB = 0x1e0
	offsetLaunchTCB    = 0x1f0
	offsetSignature    = 0x2a0 // R, S and zero padding; covers all preceding bytes
	scalarSize         = 72
	reportSize         = 0x4a0

	policyMigration = 1 << 18
	policyDebug     = 1 << 19
)

// report is an attestation report, in which the processor's firmware describes a guest.
type report [reportSize]byte

// parseReport checks the format of a report, but not its signature. It also returns the bytes that follow the report.
func parseReport(raw []byte) (r *report, rest []byte, err error) {
	if len(raw) < reportSize {
		return nil, nil, fmt.Errorf("the report has %d bytes, want %d", len(raw), reportSize)
	}
	r = (*report)(raw)
	switch version, signer := r.uint32At(0), r.uint32At(offsetSigner)>>2&7; {
	case version < 2 || version > 5:
		err = fmt.Errorf("the report has version %d, want 2 to 5: later versions need a newer mosaik", version)
	case signer == 1:
		err = errors.New("the report is signed with a VLEK, a cloud provider's key, which is not supported: use a host that signs with its VCEK")
	case signer != 0:
		err = errors.New("the report is not signed with a VCEK: turn MaskChipKey off on the host")
	case r.uint32At(offsetAlgorithm) != 1:
		err = fmt.Errorf("the report is signed with algorithm %d, want 1, ECDSA with P-384", r.uint32At(offsetAlgorithm))
	case !allZero(r[offsetSignature+2*scalarSize:]):
		err = errors.New("the report is malformed: trailing data after its signature")
	case allZero(r[offsetChipID:][:64]):
		err = errors.New("the report has no chip id: turn MaskChipId off on the host")
	default:
		return r, raw[reportSize:], nil
	}
	return nil, nil, err
}

func allZero(b []byte) bool { return len(bytes.TrimLeft(b, "\x00")) == 0 }

func (r *report) uint32At(at int) uint32 { return binary.LittleEndian.Uint32(r[at:]) }
func (r *report) data() [64]byte         { return [64]byte(r[offsetData:]) }

// signer returns the id of the VCEK that must have signed the report.
func (r *report) signer() keyID {
	return keyID{[64]byte(r[offsetChipID:]), [8]byte(r[offsetReportedTCB:])}
}

func (r *report) registers() map[string]attest.Digest {
	field := func(at, size int) attest.Digest { return bytes.Clone(r[at:][:size]) }
	return map[string]attest.Digest{
		"policy": field(offsetPolicy, 8), "family_id": field(0x10, 16), "image_id": field(0x20, 16), "measurement": field(0x90, 48),
		"host_data": field(0xc0, 32), "id_key_digest": field(0xe0, 48), "author_key_digest": field(0x110, 48),
	}
}

func (r *report) signedBy(key *ecdsa.PublicKey) bool {
	number := func(at int) *big.Int {
		b := bytes.Clone(r[at:][:scalarSize])
		slices.Reverse(b)
		return new(big.Int).SetBytes(b)
	}
	digest := sha512.Sum384(r[:offsetSignature])
	return ecdsa.Verify(key, digest[:], number(offsetSignature), number(offsetSignature+scalarSize))
}

// vcekURL returns the URL at which AMD publishes the report's VCEK. It is derived from unverified data, so use it only
// in error messages.
func (r *report) vcekURL() string {
	k, product, fmc := r.signer(), "Genoa", ""
	t := k.decodeTCB(k.tcb)
	switch {
	case k.isTurin():
		product, fmc = turin, fmt.Sprintf("fmcSPL=%d&", t.FMC)
	case r[offsetFamily] == 0:
		product = "{Milan,Genoa}"
	case r[offsetFamily+1] < 0x10:
		product = "Milan"
	}
	return fmt.Sprintf("%s%s/%s?%sblSPL=%d&teeSPL=%d&snpSPL=%d&ucodeSPL=%d", kdsURL, product, k.chipID(), fmc, t.Bootloader, t.TEE, t.SNP, t.Microcode)
}
