// Package tickets holds the credentials that peers carry in their entries and the interface by which streams and
// groups judge them. A ticket is opaque here: its class says which validator understands it.
package tickets

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Ticket is one credential of a peer. All nodes of the network can read it, so its data must prove something about the
// peer it is bound to rather than be a secret.
type Ticket struct {
	Class id.ID
	Data  []byte
}

// ID returns the identifier of the ticket: equal class and data give equal ids.
func (t Ticket) ID() id.ID { return t.Class.Derive([]byte("ticket"), t.Data) }

// Entry is what a validator sees of the peer entry that carries the ticket.
type Entry interface {
	ID() id.PeerID
	Tags() []id.ID
	HasTag(name string) bool
	Tickets() []Ticket
	StartedAt() time.Time
}

// Subject is the peer whose ticket is judged.
type Subject struct {
	Peer    id.PeerID
	Network id.ID
	Entry   Entry
}

// Expiration is the time at which an accepted ticket stops being valid. The zero value never expires.
type Expiration struct{ At time.Time }

// Never reports whether there is no expiration.
func (e Expiration) Never() bool { return e.At.IsZero() }

// Earlier returns whichever of e and o comes first.
func (e Expiration) Earlier(o Expiration) Expiration {
	if e.Never() || (!o.Never() && o.At.Before(e.At)) {
		return o
	}
	return e
}

// Later returns whichever of e and o comes last.
func (e Expiration) Later(o Expiration) Expiration {
	if e.Never() || (!o.Never() && e.At.After(o.At)) {
		return e
	}
	return o
}

// Expired reports whether the time has come.
func (e Expiration) Expired(now time.Time) bool { return !e.Never() && !now.Before(e.At) }

// Validator judges tickets of one class. Implementations must be safe for concurrent use.
type Validator interface {
	// Class returns the class of tickets that the validator understands.
	Class() id.ID
	// Signature identifies the validator and all its settings: equal signatures must mean equal judgement. It becomes
	// part of the identity of groups that require the validator.
	Signature() id.ID
	// Validate accepts the ticket data for the peer, until the returned expiration, or says why not.
	Validate(ctx context.Context, data []byte, peer Subject) (Expiration, error)
}

// Reviser is an optional interface of validators whose judgement on a ticket can change before the ticket expires, for
// example because a key is replaced or a ticket is revoked. Nodes then validate the tickets of all connected peers again,
// and disconnect only those that are rejected. Without this interface a peer is checked again only when its entry changes,
// when its ticket expires, and from time to time while it is rejected.
type Reviser interface {
	// Revision returns a number that differs from the previous one after the judgement may have changed. The numbers
	// need no order. Validate must apply the change before Revision reports it.
	//
	// Each user of the validator calls Revision several times a second, also concurrently. It can read memory or a small
	// local file. It must not wait for a network: keep what a service has answered, and count the changes.
	Revision() uint64
}

// Warner is an optional interface of validators that can be configured in an unsafe way, or depend on files. While a group,
// stream or function uses the validator, the notes in the status of its node contain the warnings. The node also logs the
// warnings that exist when the use begins.
type Warner interface {
	// Warnings returns the current problems, each as one line that identifies the validator. It is called for each status of
	// the node, also concurrently. It can read memory or a small local file, and must not wait for a network.
	Warnings() []string
}

// NotYetError is the error of a validator for a ticket that becomes valid later. The peer is checked again then; after
// other errors it can take 30 s.
type NotYetError struct {
	At  time.Time // when the ticket can be accepted
	Err error     // why it is rejected until then
}

// Error returns the text of Err.
func (e *NotYetError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *NotYetError) Unwrap() error { return e.Err }
