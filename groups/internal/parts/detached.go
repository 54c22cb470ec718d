package parts

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Detached holds the parts of a [Set] after its table has stopped, even if the group is then deleted from the store. It is
// immutable. Its owner must call Close.
type Detached struct {
	refs    []snap.PartRef    // sorted by key
	data    map[uint64][]byte // the parts that are in memory
	scratch logstore.Scratch  // the other parts; nil if there are none
}

// Detach returns the parts of the set. It copies no data. keep is called once if some parts are in the store, and returns a
// scratch that holds them.
func (s *Set) Detach(keep func([]snap.PartRef) (logstore.Scratch, error)) (_ *Detached, err error) {
	d := &Detached{data: make(map[uint64][]byte)}
	var stored []snap.PartRef
	var unhashed []int // positions in d.refs
	s.table.mu.Lock()
	for i, key := range slices.Sorted(maps.Keys(s.parts)) {
		p := s.parts[key]
		ref := snap.PartRef{Key: key, Size: p.size}
		switch {
		case p.file == nil:
			d.data[key], unhashed = p.data, append(unhashed, i)
		case s.table.store == nil:
			d.data[key], ref.Hash = p.file.data, p.file.hash
		default:
			ref.Hash = p.file.hash
			stored = append(stored, ref)
		}
		d.refs = append(d.refs, ref)
	}
	s.table.mu.Unlock()
	for _, i := range unhashed {
		d.refs[i].Hash = id.ID(snap.HashOf(d.data[d.refs[i].Key]))
	}
	if len(stored) > 0 {
		if d.scratch, err = keep(stored); err != nil {
			return nil, err
		}
	}
	return d, nil
}

// Refs is like [Set.Refs].
func (d *Detached) Refs(context.Context) ([]snap.PartRef, error) { return d.refs, nil }

// Copy is like [Set.Copy], but a damaged part is not repaired.
func (d *Detached) Copy(_ context.Context, w io.Writer, key uint64) error {
	if data, ok := d.data[key]; ok {
		_, err := w.Write(data)
		return err
	}
	i := slices.IndexFunc(d.refs, func(ref snap.PartRef) bool { return ref.Key == key })
	if i < 0 {
		return ErrNoPart
	}
	hash := d.refs[i].Hash
	err := CopyFile(w, d.scratch.Open, hash)
	if errors.Is(err, logstore.ErrCorrupt) || errors.Is(err, logstore.ErrNoImage) {
		return fmt.Errorf("%w: %s", ErrDamaged, describe(hash, err))
	}
	return err
}

// Close removes the temporary files.
func (d *Detached) Close() error {
	if d.scratch == nil {
		return nil
	}
	return d.scratch.Close()
}
