//go:build linux

package faultrun

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// mirror maintains a copy of the map from Watch events alone. It constantly stops and resumes the watch, and saves its
// position in a file so that it also resumes after a restart.
type mirror struct {
	path string

	mu       sync.Mutex // guards all following fields
	Cells    map[uint32]int64
	Position collections.Version
}

// run updates the mirror until ctx is canceled.
func (f *mirror) run(ctx context.Context, m *collections.Map[uint32, int64]) {
	if text, err := os.ReadFile(f.path); err == nil {
		json.Unmarshal(text, f) // the file is replaced by a rename, so it is complete
	}
	if f.Cells == nil {
		f.Cells = make(map[uint32]int64)
	}
	for ctx.Err() == nil {
		timeout, cancel := context.WithTimeout(ctx, time.Duration(1+rand.Int64N(int64(time.Second))))
		for c := range m.Watch(timeout, f.Position) {
			f.mu.Lock()
			switch c.Kind {
			case collections.Reset, collections.Cleared:
				clear(f.Cells)
			case collections.Put:
				f.Cells[c.Key] = c.New
			default:
				delete(f.Cells, c.Key)
			}
			f.Position = c.Resume
			f.mu.Unlock()
		}
		cancel()
		f.mu.Lock()
		text, err := json.Marshal(f)
		f.mu.Unlock()
		if err == nil && os.WriteFile(f.path+".new", text, 0o600) == nil {
			os.Rename(f.path+".new", f.path)
		}
	}
}

// compare waits until the mirror equals the map. It must be called after writes have stopped.
func (f *mirror) compare(ctx context.Context, m *collections.Map[uint32, int64]) error {
	if err := m.Strong(ctx); err != nil {
		return err
	}
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		now := maps.Collect(m.All())
		f.mu.Lock()
		same, have := maps.Equal(now, f.Cells), len(f.Cells)
		f.mu.Unlock()
		if same {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("mirror (%d entries) differs from map (%d entries)", have, len(now))
		}
	}
}
