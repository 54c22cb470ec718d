package attest_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"log"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/attest"
	"github.com/mosaik-go/mosaik/tickets/attest/fake"
)

// This example accepts only one version of a program. It uses package fake in place of attestation hardware, and calls
// the validator directly. A program would pass the validator to an option such as groups.RequireTicket.
func ExampleRequire() {
	ctx := context.Background()
	expected := fake.Guest{Program: "orders 1.4.2"}
	validator, err := attest.Require(fake.NewVerifier(), attest.Accept(expected.Profile()))
	if err != nil {
		log.Fatal(err)
	}

	peer := tickets.Subject{Network: id.Of("shop"), Peer: id.PeerID{1}}
	for _, guest := range []fake.Guest{expected, {Program: "orders 1.4.3"}} {
		ticket, err := attest.Issue(ctx, guest, peer.Network, peer.Peer, time.Hour)
		if err != nil {
			log.Fatal(err)
		}
		_, err = validator.Validate(ctx, ticket.Data, peer)
		fmt.Println(guest.Program, "accepted:", err == nil)
	}
	// Output:
	// orders 1.4.2 accepted: true
	// orders 1.4.3 accepted: false
}

// A publisher signs each profile, so that validators with the Publisher option ignore forged profile files.
func ExampleProfile_Sign() {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		log.Fatal(err)
	}
	profile, err := fake.Guest{Program: "orders 1.4.2"}.Profile().Sign(private)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("signed:", profile.SignedBy(public))

	profile.Name = "orders 1.4.3"
	fmt.Println("signed after a change:", profile.SignedBy(public))
	// Output:
	// signed: true
	// signed after a change: false
}
