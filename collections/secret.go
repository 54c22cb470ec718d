package collections

import (
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups"
)

// CreatedWith names the [WithSecret] and [RequireTicket] options that the collection was created with, so that it keeps
// its content when its secret or validators change. Without arguments, it states that the collection was created with
// neither option. The handle's other options then determine only which nodes can join:
//
//	created := collections.CreatedWith(collections.WithSecret(first))
//	collections.NewMap[string, int](net, "prices", created, collections.WithChangingSecret(second, third)) // on all nodes, then
//	collections.NewMap[string, int](net, "prices", created, collections.WithSecret(third))
//
// The arguments stay the same after any number of changes, and they grant no access. Other options among them are
// ignored. All handles on one node must have the same current secret and validators; otherwise opening fails with
// [groups.ErrAccessMismatch]. See docs/secret-rotation.md.
func CreatedWith(opts ...Option) Option {
	return func(o *options) error {
		first, err := parseOptions(o.rawName, opts)
		if err != nil {
			return fmt.Errorf("collections: CreatedWith: %w", err)
		}
		return WithGroup(groups.CreatedWith(first.key, first.groups...))(o)
	}
}

// WithSecretOptional also accepts nodes without a secret, so that a secret can be added to or removed from a running
// collection. The collection is open to all nodes of the network while any member has this option.
//
// To add a secret, do a rolling restart with CreatedWith(), [WithSecret] and this option, and then a second rolling
// restart without this option. Opening fails if no secret is given, or if [WithChangingSecret] is given.
func WithSecretOptional() Option {
	return func(o *options) error {
		o.secretOptional = true
		return nil
	}
}

// acceptOpenKey applies [WithSecretOptional]. open is the key that the collection has without a secret.
func (o *options) acceptOpenKey(open groups.Key) error {
	switch {
	case !o.secretOptional:
	case !o.secret:
		return errors.New("collections: WithSecretOptional needs WithSecret")
	case o.twoSecrets:
		return errors.New("collections: WithSecretOptional cannot be combined with WithChangingSecret: finish that change first")
	default:
		o.key = o.key.Changing(open)
	}
	return nil
}
