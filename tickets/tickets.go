// Package tickets defines the credentials that peers publish in their peer entries, and the [Validator] interface with
// which groups, streams and functions authorize peers.
//
// A ticket is opaque to this package; its class identifies the validators that understand it. Package
// [github.com/mosaik-go/mosaik/tickets/jwt] implements tickets as JSON Web Tokens, and package
// [github.com/mosaik-go/mosaik/tickets/attest] implements remote attestation.
package tickets

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Ticket is a credential of a peer. Every node of the network can read it, so it must not be a bearer secret: its data
// must be bound to the peer.
type Ticket struct {
	Class id.ID
	Data  []byte
}

// ID returns the identifier of the ticket. Tickets with equal class and data have equal ids.
func (t Ticket) ID() id.ID { return t.Class.Derive([]byte("ticket"), t.Data) }

// Entry is the part of a peer entry that a validator can inspect.
type Entry interface {
	ID() id.PeerID
	Tags() []id.ID
	HasTag(name string) bool
	Tickets() []Ticket
	StartedAt() time.Time
}

// Subject is the peer whose ticket is being validated.
type Subject struct {
	Peer    id.PeerID
	Network id.ID
	Entry   Entry
}

// Expiration is the time at which an accepted ticket expires. The zero value never expires.
type Expiration struct{ At time.Time }

// Never reports whether there is no expiration.
func (e Expiration) Never() bool { return e.At.IsZero() }

// Earlier returns the earlier of e and o.
func (e Expiration) Earlier(o Expiration) Expiration {
	if e.Never() || (!o.Never() && o.At.Before(e.At)) {
		return o
	}
	return e
}

// Later returns the later of e and o.
func (e Expiration) Later(o Expiration) Expiration {
	if e.Never() || (!o.Never() && e.At.After(o.At)) {
		return e
	}
	return o
}

// Expired reports whether e has been reached at the time now.
func (e Expiration) Expired(now time.Time) bool { return !e.Never() && !now.Before(e.At) }

// Validator validates tickets of one class. Implementations must be safe for concurrent use.
type Validator interface {
	// Class returns the class of tickets that the validator understands.
	Class() id.ID
	// Signature identifies the validator and its settings. Validators with equal signatures must accept the same
	// tickets. The signature is part of the id of each group that requires the validator.
	Signature() id.ID
	// Validate checks the ticket data for the peer. It returns the time until which the ticket is accepted, or the
	// reason for rejecting it.
	Validate(ctx context.Context, data []byte, peer Subject) (Expiration, error)
}

// Reviser is an optional interface for validators whose decision can change before a ticket expires, for example after
// a key rotation or a revocation. When the revision changes, nodes revalidate all connected peers and disconnect the
// rejected peers. Without this interface, a peer is revalidated only when its entry changes, when its ticket expires,
// and periodically while it is rejected.
type Reviser interface {
	// Revision returns a number that changes whenever the validator's decisions may have changed. The numbers need not
	// be ordered. A change must be visible to Validate before Revision reports it.
	//
	// Each user of the validator calls Revision several times per second, possibly concurrently. It may read memory or
	// a small local file, but must not block on the network. To use a remote service, cache its responses and count the
	// changes.
	Revision() uint64
}

// Warner is an optional interface for validators that can be configured unsafely or that depend on files. While a
// group, stream or function uses the validator, its warnings appear in the notes of the node's status. The node also
// logs the warnings that exist when it starts to use the validator.
type Warner interface {
	// Warnings returns the current problems, each as one line that identifies the validator. It is called for each
	// status request, possibly concurrently. It may read memory or a small local file, but must not block on the
	// network.
	Warnings() []string
}

// NotYetError is returned by a validator for a ticket that is not valid yet. The peer is revalidated at the time At.
// After any other error, revalidation can take up to 30 s.
type NotYetError struct {
	At  time.Time // At is the time at which the ticket becomes valid.
	Err error     // Err is the reason for the rejection.
}

// Error returns the message of Err.
func (e *NotYetError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *NotYetError) Unwrap() error { return e.Err }
