// Package attest issues and validates tickets that prove which program a node runs, by remote attestation. The hardware
// of a confidential VM measures what the guest has booted, and signs the measurements together with a digest of the
// ticket.
//
// Attestation is experimental: it has never run on real hardware.
//
// On the attesting node:
//
//	attester, err := tdx.NewAttester() // Intel TDX; use package snp for AMD SEV-SNP
//	if err != nil {
//		return err // wraps ErrUnavailable on a host without the hardware
//	}
//	go attest.Keep(ctx, net, attester, time.Hour)
//
// On the verifying nodes:
//
//	verifier, err := tdx.NewVerifier(tdx.Collateral("collateral.json"))
//	proven, err := attest.Require(verifier, attest.Profiles("profiles"), attest.Publisher(key))
//	out, err := streams.Produce[Order](net, streams.RequireTicket(proven))
//
// A [Profile] holds the expected measurements of a program. Package [github.com/mosaik-go/mosaik/tickets/attest/fake]
// provides an attester for tests without the hardware.
//
// See docs/operate/attestation.md for the threat model.
package attest

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// ErrUnavailable is wrapped by the errors of an attester if the host does not support attestation, or if its quoting
// service does not respond.
var ErrUnavailable = errors.New("attest: not available on this host")

var class = id.Of("mosaik.tickets.attest.v1")

// Class returns the class of all tickets of this package.
func Class() id.ID { return class }

// Evidence is the hardware's signed statement about a guest, in the vendor's format.
type Evidence struct {
	Kind  string // Kind is the format: "tdx" or "snp".
	Quote []byte // Quote holds the measurements, signed by the hardware.
	Log   []byte // Log is the event log that explains the measurements. It may be empty.
}

// Attester obtains evidence from the local hardware. It must be safe for concurrent use.
type Attester interface {
	// Attest returns evidence that contains the 64 bytes of report data. It may block until ctx is done. The error
	// wraps [ErrUnavailable] if the host cannot attest.
	Attest(ctx context.Context, report [64]byte) (Evidence, error)
}

// Verifier checks that evidence is authentic. It must be safe for concurrent use. A verifier whose decisions can
// change, for example because it reloads files, also implements [tickets.Reviser].
type Verifier interface {
	// Verify returns the claims that the evidence proves at the time now. It fails if the evidence does not chain to
	// the hardware vendor, does not contain the report data, or comes from a guest whose memory is not protected. It
	// must not block.
	Verify(e Evidence, report [64]byte, now time.Time) (Claims, error)
	// Signature identifies the verifier and its settings, like [tickets.Validator.Signature].
	Signature() id.ID
}

// Claims are the facts that verified evidence proves.
type Claims struct {
	// Registers holds the measurements by register name.
	Registers map[string]Digest
	// Events is the event log, verified against Registers. It has no events for registers without a log.
	Events []Event
	// Level is the firmware (TCB) level of the host, in the vendor's terms.
	Level string
	// Machine identifies the host. It is stable across restarts.
	Machine string
	// Advisories lists the vendor's security advisories that apply to the host.
	Advisories []string
	// Until is the time at which the verifier's certificates or collateral expire. Zero means never.
	Until time.Time
}

// Event is one entry of an event log: a component was loaded, and a register was extended with its digest.
type Event struct {
	Register string `json:"register"`
	Name     string `json:"name"` // the measured component, such as "kernel"
	Digest   Digest `json:"digest"`
}

// Digest is a measurement. Its text form is hexadecimal.
type Digest []byte

const (
	maxDigestSize   = 64
	shortDigestSize = 8 // bytes shown in error messages
)

// String returns the digest in hexadecimal.
func (d Digest) String() string { return hex.EncodeToString(d) }

// short returns a prefix of the digest for error messages.
func (d Digest) short() string {
	if len(d) <= shortDigestSize {
		return d.String()
	}
	return hex.EncodeToString(d[:shortDigestSize]) + "…"
}

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err == nil && (len(b) == 0 || len(b) > maxDigestSize) {
		err = fmt.Errorf("%d bytes, want 1 to %d", len(b), maxDigestSize)
	}
	if err != nil {
		return fmt.Errorf("attest: invalid hexadecimal digest: %w", err)
	}
	*d = b
	return nil
}
