package groups

import (
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/id"
)

// keepSpelling returns the key with which to join the group. If the store has the group under the unnormalized key of
// v0.2, and the normalized key belongs to a different group, it returns the unnormalized key and updates the keys in o
// to match. See [Key.FormerlyUnnormalized].
func (o *options) keepSpelling(service *host.Service, key Key, signature id.ID) (Key, error) {
	origin := o.origin(key)
	normalized, unnormalized := origin.key.origin(), origin.key.unnormalized
	if unnormalized.IsZero() {
		return key, nil
	}
	separate, err := service.KeepsTypedID(o.storage, o.name, deriveGroupID(Key{secret: unnormalized}, signature, origin.validators), o.groupID(key, signature))
	if !separate {
		return key, err
	}
	if o.created != nil {
		o.created = &access{Key{secret: unnormalized}, origin.validators}
	}
	key = Key{secret: key.secret, root: key.root, alternate: key.alternate}
	for _, secret := range []*id.ID{&key.secret, &key.root, &key.alternate} {
		if *secret == normalized {
			*secret = unnormalized
		}
	}
	o.key = key
	return key, nil
}
