// Package attest issues and validates tickets that prove which program a node runs. The proof comes from the hardware of
// a confidential virtual machine: it measures what the machine has booted, and signs that together with a ticket.
//
// Attestation is experimental: it has never run on real hardware.
//
// On the node that proves its program:
//
//	attester, err := tdx.NewAttester() // package tickets/tdx: Intel TDX; tickets/snp has AMD SEV-SNP
//	if err != nil {
//		return err // wraps ErrUnavailable on a machine without that hardware
//	}
//	go attest.Keep(ctx, net, attester, time.Hour)
//
// On the nodes that demand the proof:
//
//	verifier, err := tdx.NewVerifier(tdx.Collateral("collateral.json"))
//	proven, err := attest.Require(verifier, attest.Profiles("profiles"), attest.Publisher(key))
//	out, err := streams.Produce[Order](net, streams.RequireTicket(proven))
//
// A [Profile] says which measurements a program has. Package tickets/attest/fake has an attester for tests on machines
// without such hardware.
//
// docs/attestation.md says what the proof covers and what not.
package attest

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// ErrUnavailable is wrapped by errors of attesters: this machine cannot attest, or its service for that does not answer.
var ErrUnavailable = errors.New("attest: not available on this machine")

var class = id.Of("mosaik.tickets.attest.v1")

// Class returns the class of all tickets of this package.
func Class() id.ID { return class }

// Evidence is what the hardware says about a machine, in its own format.
type Evidence struct {
	Kind  string // the format: "tdx" or "snp"
	Quote []byte // the measurements, signed by the hardware
	Log   []byte // what was measured, step by step; empty if there is no log. It explains the measurements
}

// Attester gets evidence from the hardware of this machine. It must be safe for concurrent use.
type Attester interface {
	// Attest returns evidence that contains the report. The error wraps [ErrUnavailable] if the machine cannot attest.
	// Attest can block until ctx ends.
	Attest(ctx context.Context, report [64]byte) (Evidence, error)
}

// Verifier decides whether evidence is genuine. It must be safe for concurrent use. If its judgement can change, because
// it reads files again, it also implements [tickets.Reviser].
type Verifier interface {
	// Verify returns what the evidence proves at the time now. It fails if the evidence is not signed by the hardware's
	// vendor, does not contain the report, or comes from a machine that does not protect its memory. It must not block.
	Verify(e Evidence, report [64]byte, now time.Time) (Claims, error)
	// Signature identifies the verifier and its settings, like the signature of a [tickets.Validator].
	Signature() id.ID
}

// Claims is what evidence proves.
type Claims struct {
	Registers  map[string]Digest // the measurements, by name of the register
	Events     []Event           // all steps that lead to the registers, checked against them; none for registers without a log
	Level      string            // how current the firmware of the machine is, in the vendor's terms
	Machine    string            // id of the machine, which stays the same after a restart
	Advisories []string          // the vendor's security advisories that concern the machine
	Until      time.Time         // when the verifier needs newer data to decide; zero: never
}

// Event is one step of a measurement: something was loaded, and its digest added to a register.
type Event struct {
	Register string `json:"register"`
	Name     string `json:"name"` // what was measured, such as "kernel"
	Digest   Digest `json:"digest"`
}

// Digest is a measurement. As text it has two hexadecimal digits for each byte.
type Digest []byte

const (
	maxDigest   = 64
	shortDigest = 8 // bytes that errors show
)

// String returns all digits.
func (d Digest) String() string { return hex.EncodeToString(d) }

// short returns the first digits, which are enough to find the digest in a file.
func (d Digest) short() string {
	if len(d) <= shortDigest {
		return d.String()
	}
	return hex.EncodeToString(d[:shortDigest]) + "…"
}

// MarshalText implements encoding.TextMarshaler.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(text []byte) error {
	b, err := hex.DecodeString(string(text))
	if err == nil && (len(b) == 0 || len(b) > maxDigest) {
		err = fmt.Errorf("it has %d bytes, want 1 to %d", len(b), maxDigest)
	}
	if err != nil {
		return fmt.Errorf("attest: a digest is hexadecimal digits: %w", err)
	}
	*d = b
	return nil
}
