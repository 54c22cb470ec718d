// Package fake provides an attester for tests and trials on hosts without attestation hardware. Its evidence proves
// nothing, because any program can claim to be any other. Verifiers for real hardware reject it.
//
//	guest := fake.Guest{Program: "orders 1.4.2"}
//	go attest.Keep(ctx, net, guest, time.Hour)
//	proven, err := attest.Require(fake.NewVerifier(), attest.Accept(guest.Profile()))
package fake

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/internal/measure"
)

const (
	// Kind is the kind of the evidence. It is also the level in all claims.
	Kind = "fake"

	maxText = 1 << 10
)

// Guest is a simulated confidential VM. Its strings stand for the components that hardware would measure, so guests
// that differ in kernel, command line or program have different measurements. It implements [attest.Attester].
type Guest struct {
	Kernel, CommandLine, Program string

	Machine string // Machine is the id of the host. It is not measured.
}

var _ attest.Attester = Guest{}

// quote is the evidence of a guest.
type quote struct {
	Guest
	report [64]byte
}

// Fields implements [wirefmt.Message].
func (q *quote) Fields(c *wirefmt.Coder) {
	for _, text := range []*string{&q.Kernel, &q.CommandLine, &q.Program, &q.Machine} {
		c.Text(text, maxText)
	}
	c.Array(q.report[:])
}

// Attest implements [attest.Attester].
func (g Guest) Attest(_ context.Context, report [64]byte) (attest.Evidence, error) {
	return attest.Evidence{Kind: Kind, Quote: wirefmt.Append(nil, &quote{g, report})}, nil
}

// Profile returns the measurements of the guest.
func (g Guest) Profile() attest.Profile {
	events := g.events()
	return attest.Profile{Name: g.Program + " (fake)", Kind: Kind, Registers: measure.Registers(events), Parts: events, ACPI: attest.ACPIOff}
}

// events returns the event log of the guest.
func (g Guest) events() []attest.Event {
	return []attest.Event{
		{Register: "boot", Name: "kernel", Digest: measure.Digest([]byte(g.Kernel))},
		{Register: "system", Name: "command line", Digest: measure.Digest([]byte(g.CommandLine))},
		{Register: "system", Name: "program", Digest: measure.Digest([]byte(g.Program))},
	}
}

// NewVerifier returns a verifier that accepts the evidence of every [Guest]. Use it in tests only.
func NewVerifier() attest.Verifier { return verifier{} }

type verifier struct{}

// Signature implements [attest.Verifier].
func (verifier) Signature() id.ID { return id.Of("mosaik fake attestation 1") }

// Verify implements [attest.Verifier].
func (verifier) Verify(e attest.Evidence, report [64]byte, _ time.Time) (attest.Claims, error) {
	if e.Kind != Kind {
		return attest.Claims{}, fmt.Errorf("fake attestation: the evidence is of kind %q, want %q", e.Kind, Kind)
	}
	var q quote
	if err := wirefmt.Decode(e.Quote, &q); err != nil {
		return attest.Claims{}, fmt.Errorf("fake attestation: the evidence is malformed: %w", err)
	}
	if q.report != report {
		return attest.Claims{}, errors.New("fake attestation: the evidence is bound to another ticket")
	}
	events := q.events()
	return attest.Claims{Registers: measure.Registers(events), Events: events, Level: Kind, Machine: q.Machine}, nil
}
