package transfer

import (
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// Verify reads the stored snapshots and parts once, and returns the number of snapshots that it has newly found damaged.
// Damaged parts are repaired from other members. Verify calls pace with the size in bytes of each read, and stops if pace
// returns an error.
func (s *Snapshots) Verify(pace func(bytes int) error) (found int, err error) {
	var stored []*snapshot
	s.mu.Lock()
	for _, x := range s.byMarker {
		if x.data != nil && !x.damaged {
			stored = append(stored, x)
		}
	}
	s.mu.Unlock()
	for _, x := range stored {
		intact, err := s.verify(x, pace)
		if err != nil {
			return found, err
		}
		s.mu.Lock()
		if !intact && !x.dropped {
			x.damaged = true
			found++
		}
		s.mu.Unlock()
	}
	if s.parts != nil {
		err = s.parts.Verify(pace)
	}
	return found, err
}

// verify compares a stored snapshot with its manifest. It opens the snapshot again, as a restart would, and stops early if
// the snapshot is dropped. It fails only if pace does.
func (s *Snapshots) verify(x *snapshot, pace func(bytes int) error) (intact bool, err error) {
	data, err := s.store.Open(x.name)
	if err != nil {
		return false, nil
	}
	defer data.Close()
	if cached, ok := data.(logstore.Evicter); ok {
		if err := cached.Evict(); err != nil {
			return false, nil
		}
	}
	m, current := x.manifest, reader{snapshot: x, snapshots: s}
	buf := make([]byte, min(m.Size, int64(m.Chunk)))
	intact = snap.RootOf(data.Meta()) == x.root
	for i := 0; i < len(m.Hashes) && intact && current.valid(); i++ {
		chunk := buf[:m.ChunkSize(i)]
		if err := pace(len(chunk)); err != nil {
			return false, err
		}
		n, _ := data.ReadAt(chunk, int64(i)*int64(m.Chunk))
		intact = n == len(chunk) && snap.HashOf(chunk) == m.Hashes[i]
	}
	return intact, nil
}

// Damaged returns the number of snapshots that Verify has found damaged, and that have not been dropped yet.
func (s *Snapshots) Damaged() (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, x := range s.byMarker {
		if x.damaged {
			n++
		}
	}
	return n
}
