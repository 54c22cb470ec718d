package backup

import (
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
)

// MissingPart is a part of which no intact copy existed when the backup was made. The backup has an empty part under
// its key, so that the state can be restored and replicated, and only reads of that part fail.
type MissingPart struct {
	Key  uint64 `json:"key"`
	Size int64  `json:"size"`          // original size in bytes
	Next uint64 `json:"next,omitzero"` // key of the following part; zero if there is none
}

// SkipDamaged replaces the parts for which damaged returns true with empty parts, and lists them in the header.
func (h *Header) SkipDamaged(parts []snap.PartRef, damaged func(snap.PartRef) (bool, error)) error {
	for i, ref := range parts {
		bad, err := damaged(ref)
		if err != nil {
			return err
		}
		if !bad {
			continue
		}
		m := MissingPart{Key: ref.Key, Size: ref.Size}
		if i+1 < len(parts) {
			m.Next = parts[i+1].Key
		}
		h.Missing = append(h.Missing, m)
		parts[i] = snap.PartRef{Key: ref.Key, Hash: id.ID(snap.HashOf(nil))}
	}
	return nil
}

// Describe names the content of a missing part of the group with the given name. A log uses the offset of a part's
// first item as its key.
func (m MissingPart) Describe(group string) string {
	switch {
	case !strings.HasPrefix(group, "log "):
		return fmt.Sprintf("the part with key %d", m.Key)
	case m.Next == 0:
		return fmt.Sprintf("the items in the part that starts at offset %d", m.Key)
	}
	return fmt.Sprintf("the items at offsets %d to %d", m.Key, m.Next-1)
}
