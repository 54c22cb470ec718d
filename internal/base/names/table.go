package names

import (
	"sync"

	"github.com/mosaik-go/mosaik/id"
)

// maxTableSize limits the number of names in a table. When the table is full, a name is evicted, preferably the name of
// a departed peer. That peer is then shown by its id only.
const maxTableSize = 1 << 15

// Table maps peer ids to names. It keeps the names of departed peers, because logs and errors still mention them. It is
// safe for concurrent use. A nil Table is empty and ignores updates.
type Table struct {
	mu       sync.RWMutex
	names    map[id.PeerID]string
	departed map[id.PeerID]struct{} // the keys of names whose peers have departed
}

// NewTable returns an empty table.
func NewTable() *Table {
	return &Table{names: make(map[id.PeerID]string), departed: make(map[id.PeerID]struct{})}
}

// Set records the name that a peer has announced. An empty name deletes the entry.
func (t *Table) Set(p id.PeerID, name string) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.departed, p)
	if name == "" {
		delete(t.names, p)
		return
	}
	if _, known := t.names[p]; !known && len(t.names) >= maxTableSize {
		t.evictLocked()
	}
	t.names[p] = name
}

// MarkDeparted records that a peer has left the network. Its name remains until it is evicted.
func (t *Table) MarkDeparted(p id.PeerID) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.names[p]; known {
		t.departed[p] = struct{}{}
	}
}

func (t *Table) evictLocked() {
	for p := range t.departed {
		delete(t.departed, p)
		delete(t.names, p)
		return
	}
	for p := range t.names {
		delete(t.names, p)
		return
	}
}

// Name returns the name of a peer, or "" if it is unknown.
func (t *Table) Name(p id.PeerID) string {
	if t == nil {
		return ""
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.names[p]
}

// Describe formats a peer for display, as its name and short id, or as the short id alone.
func (t *Table) Describe(p id.PeerID) string { return Label(t.Name(p), p.Short()) }

// Label formats an optional name and a short id for display.
func Label(name, short string) string {
	if name == "" {
		return short
	}
	return name + " (" + short + ")"
}
