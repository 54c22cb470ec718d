package host

import (
	"slices"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// KeepsTypedID reports whether a store holds a group under the ID typed, and that group must keep this ID because the
// ID normalized belongs to another group of this node. Repeated calls return the same result, and the first call logs a
// warning.
func (s *Service) KeepsTypedID(store logstore.Store, name string, typed, normalized id.ID) (bool, error) {
	v := &s.stores
	v.mu.Lock()
	defer v.mu.Unlock()
	inv, first, err := v.open(store)
	if inv == nil {
		return false, err
	}
	if first {
		s.background(func() { s.warnOrphans(s.ctx, store) })
	}
	keep, known := inv.keepsTypedID[typed]
	if known {
		return keep, nil
	}
	own := slices.IndexFunc(inv.groups, func(h inventoryEntry) bool { return h.id == typed })
	if own < 0 || inv.groups[own].note.ID == normalized { // or it has already run under the normalized id
		return false, nil
	}
	keep = inv.joined[normalized] || slices.ContainsFunc(inv.groups, func(h inventoryEntry) bool { return h.id == normalized || h.note.ID == normalized })
	if inv.keepsTypedID == nil {
		inv.keepsTypedID = make(map[id.ID]bool)
	}
	inv.keepsTypedID[typed] = keep
	if keep {
		s.log.Warn("the store has two groups whose names or secrets differ only in white space, quotes or Unicode normalization; "+
			"they stay separate on this node, but nodes that do not have both in their store open the other one: copy this one to a distinct name",
			"group", name, "id", typed.Short(), "other", normalized.Short())
	}
	return keep, nil
}
