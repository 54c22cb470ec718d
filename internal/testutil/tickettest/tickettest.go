// Package tickettest issues signed JSON Web Tokens as tickets for tests.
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

// Issuer issues tickets and is also the validator that accepts them.
type Issuer struct {
	tickets.Validator
	*jwt.Signer
}

// New returns an issuer whose key is derived from name. Issuers with the same name accept each other's tickets, and
// their validators have the same signature.
func New(name string) Issuer { return WithOptions(name, jwt.Issuer(name), jwt.Audience(name)) }

// WithOptions is like [New], but the options set all claims of the tickets and all conditions of the validator.
func WithOptions(name string, opts ...jwt.Option) Issuer {
	seed := sha256.Sum256([]byte(name))
	private, err := jwt.PrivateKey("EdDSA", seed[:])
	check(err)
	public, err := private.Public()
	check(err)
	signer, err := jwt.NewIssuer(private, opts...)
	check(err)
	valid, err := jwt.NewValidator(append([]jwt.Option{jwt.Keys(public)}, opts...)...)
	check(err)
	return Issuer{valid, signer}
}

// check panics if err is not nil. Only an invalid option can cause an error.
func check(err error) {
	if err != nil {
		panic(fmt.Sprintf("tickettest: %v", err))
	}
}

// Give adds a ticket to the peer entry of each node. The tickets expire after ttl, counted from the start of the
// current second. A negative ttl yields expired tickets.
func (i Issuer) Give(t testing.TB, ttl time.Duration, nodes ...*mosaik.Network) {
	t.Helper()
	for _, n := range nodes {
		ticket, err := i.Issue(n.ID(), ttl)
		if err == nil {
			err = n.Discovery().AddTicket(ticket)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
