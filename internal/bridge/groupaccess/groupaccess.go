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

// Accepts reports whether two handles on one node may share a replica: they must have the same validators, and a secret
// in common.
func (a *Access) Accepts(other *Access) bool {
	shared := func(secret id.ID) bool { return !secret.IsZero() && slices.Contains(other.Secrets[:], secret) }
	sameSignature := func(a, b tickets.Validator) bool { return a.Signature() == b.Signature() }
	return slices.ContainsFunc(a.Secrets[:], shared) && slices.EqualFunc(a.Validators, other.Validators, sameSignature)
}
