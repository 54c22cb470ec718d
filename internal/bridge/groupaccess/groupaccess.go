// Package groupaccess describes who may use a group. It lets the clients of a collection apply the rules of its group
// without joining it, and without public functions in package groups that would reveal secrets.
package groupaccess

import (
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
)

// Access holds the id of a group and the settings that decide which peers are accepted.
type Access struct {
	Group id.ID
	// Secrets holds the values that peers prove knowledge of. The second is zero except during a rotation.
	Secrets    [2]id.ID
	Validators []tickets.Validator
	// Patience is the timeout for finding a leader.
	Patience time.Duration
	// MergeOption is set if the options include a merge policy. The log does not tell MergeRepropose from the default.
	MergeOption bool
}

// Of returns the access for a key, the signature of a state machine and options. K is groups.Key and O is groups.Option. P is the
// unexported type that an Option modifies, so package groups exports nothing for this function.
func Of[K any, O ~func(P) error, P interface {
	Access(K, id.ID, []O) (Access, error)
}](key K, signature id.ID, opts []O) (Access, error) {
	var options P
	return options.Access(key, signature, opts)
}

// OfCollection returns the access of a collection's group. O is collections.Option, and P is the type that it modifies.
func OfCollection[O ~func(P) error, P interface {
	GroupAccess(kind, name string, opts []O) (Access, error)
}](kind, name string, opts []O) (Access, error) {
	var options P
	return options.GroupAccess(kind, name, opts)
}

// Denials returns the peers of a *groups.Group that reject this node's ticket, with their reasons. O and P are as for [Of].
func Denials[O ~func(P) error, P interface {
	Denials(group any) map[id.PeerID]string
}](group any) map[id.PeerID]string {
	var options P
	return options.Denials(group)
}

// Accepts reports whether two handles on one node may share a replica: they must have the same validators, and a secret
// in common.
func (a *Access) Accepts(other *Access) bool {
	shared := func(secret id.ID) bool { return !secret.IsZero() && slices.Contains(other.Secrets[:], secret) }
	sameSignature := func(a, b tickets.Validator) bool { return a.Signature() == b.Signature() }
	return slices.ContainsFunc(a.Secrets[:], shared) && slices.EqualFunc(a.Validators, other.Validators, sameSignature)
}
