package groups

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets"
)

// ErrAccessMismatch indicates that this node has already joined the group with a different secret or different ticket
// validators. [Join] returns it only if one of the two calls uses [CreatedWith].
var ErrAccessMismatch = errors.New("groups: the group is open on this node with another secret or other validators")

// CreatedWith names the key and the options that the group was created with, so that it keeps its id and its data when
// the key or the ticket validators change. The id is then derived from these arguments. The key and the [RequireTicket]
// options of [Join] only decide which peers this member accepts:
//
//	groups.Join(net, key, newLedger, groups.RequireTicket(current), groups.CreatedWith(key, groups.RequireTicket(first)))
//
// The arguments are the same after any number of changes. They grant no access: a peer that knows only this key is
// rejected, and these validators are never asked to validate a ticket. Options other than RequireTicket are ignored.
//
// Each member applies its own key and validators. During a rolling restart, members with the old and the new settings
// must therefore accept each other: use [Key.Changing] for keys, and give all nodes tickets that pass both validators.
// See docs/operate/secret-rotation.md.
func CreatedWith(key Key, opts ...Option) Option {
	return func(o *options) error {
		first, err := applyOptions(key, opts)
		if err != nil {
			return fmt.Errorf("groups: CreatedWith: %w", err)
		}
		created := first.origin(key)
		o.created, o.local = &created, append(o.local, "CreatedWith")
		return nil
	}
}

// access holds the settings that decide which peers a member accepts.
type access struct {
	key        Key
	validators []tickets.Validator
}

// origin returns the key and the validators from which the group id is derived, given the key passed to Join.
func (o *options) origin(key Key) access {
	if o.created != nil {
		return *o.created
	}
	return access{key, o.validators}
}

// groupID returns the id of the group, given the key passed to Join and the signature of the state machine.
func (o *options) groupID(key Key, signature id.ID) id.ID {
	origin := o.origin(key)
	return deriveGroupID(origin.key, signature, origin.validators)
}

// sameAccess reports whether two Join calls accept the same peers.
func (o *options) sameAccess(first *options) bool {
	sameSignature := func(a, b tickets.Validator) bool { return a.Signature() == b.Signature() }
	return o.key.sameSecrets(first.key) && slices.EqualFunc(o.validators, first.validators, sameSignature)
}

// mayShare reports whether a later Join may use the member that the first Join started. With CreatedWith, an equal id
// does not prove that the caller knows the secret, or that the member checks the tickets that the caller requires.
func (o *options) mayShare(first *options) bool {
	return o.created == nil && first.created == nil || o.sameAccess(first)
}
