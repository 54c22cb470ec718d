package host

import (
	"slices"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// KeepsTypedID reports whether a store holds a group under the ID typed, and that group must keep this ID because the
// ID normalized belongs to another group of this node. Repeated calls return the same result, and the first call logs a
// warning.
func (s *Service) StoredApart(store logstore.Store, name string, typed, normalized id.ID) (bool, error) {
	v := &s.stores
	v.mu.Lock()
	defer v.mu.Unlock()
	at, first, err := v.open(store)
	if at == nil {
		return false, err
	}
	if first {
		s.background(func() { s.tellOrphans(s.ctx, store) })
	}
	apart, known := at.apart[typed]
	if known {
		return apart, nil
	}
	own := slices.IndexFunc(at.held, func(h held) bool { return h.id == typed })
	if own < 0 || at.held[own].note.ID == normalized { // or it has already run under the normalized id
		return false, nil
	}
	apart = at.joined[normalized] || slices.ContainsFunc(at.held, func(h held) bool { return h.id == normalized || h.note.ID == normalized })
	if at.apart == nil {
		at.apart = make(map[id.ID]bool)
	}
	if at.apart[typed] = apart; apart {
		s.log.Warn("the store has two groups whose names or secrets differ only in white space, quotes or Unicode normalization; "+
			"they stay separate on this node, but nodes that do not have both in their store open the other one: copy this one to a distinct name",
			"group", name, "id", typed.Short(), "other", normalized.Short())
	}
	return apart, nil
}
