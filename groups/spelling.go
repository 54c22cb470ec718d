package groups

import (
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/id"
)

// keepSpelling returns the key with which to join the group. If the store has the group under the unnormalized key of
// v0.2, and the normalized key belongs to a different group, it returns the unnormalized key and updates the keys in o
// to match. See [Key.FormerlySpelled].
func (o *options) keepSpelling(service *host.Service, key Key, machine id.ID) (Key, error) {
	origin := o.origin(key)
	normalized, typed := origin.key.origin(), origin.key.typed
	if typed.IsZero() {
		return key, nil
	}
	apart, err := service.StoredApart(o.storage, o.name, identity(Key{secret: typed}, machine, origin.validators), o.groupID(key, machine))
	if !apart {
		return key, err
	}
	if o.created != nil {
		o.created = &access{Key{secret: typed}, origin.validators}
	}
	key = Key{secret: key.secret, root: key.root, beside: key.beside}
	for _, secret := range []*id.ID{&key.secret, &key.root, &key.beside} {
		if *secret == normalized {
			*secret = typed
		}
	}
	o.key = key
	return key, nil
}
