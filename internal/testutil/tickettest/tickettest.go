// Package tickettest issues tickets for tests: signed JSON Web Tokens, as programs use them.
package tickettest

import (
	"crypto/sha256"
	"fmt"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/tickets"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// Issuer issues tickets, and is the validator that accepts them.
type Issuer struct {
	tickets.Validator
	*jwt.Signer
}

// New returns the issuer with this name. Its key is derived from the name, so that all issuers with one name accept each
// other's tickets, and their validators have the same signature.
func New(name string) Issuer {
	seed := sha256.Sum256([]byte(name))
	private, err := jwt.PrivateKey("EdDSA", seed[:])
	check(err)
	public, err := private.Public()
	check(err)
	signer, err := jwt.NewIssuer(private, jwt.Issuer(name), jwt.Audience(name))
	check(err)
	valid, err := jwt.NewValidator(jwt.Keys(public), jwt.Issuer(name), jwt.Audience(name))
	check(err)
	return Issuer{valid, signer}
}

// check panics on errors that no name can cause.
func check(err error) {
	if err != nil {
		panic(fmt.Sprintf("tickettest: %v", err))
	}
}

// Give adds a ticket to the entry of each node. The tickets expire after life, counted from the start of the current
// second; with a negative life they have expired already.
func (i Issuer) Give(t testing.TB, life time.Duration, nodes ...*mosaik.Network) {
	t.Helper()
	for _, n := range nodes {
		ticket, err := i.Issue(n.ID(), life)
		if err == nil {
			err = n.Discovery().AddTicket(ticket)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
