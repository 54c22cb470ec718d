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
func (mr *mirror) run(ctx context.Context, m *collections.Map[uint32, int64]) {
	if text, err := os.ReadFile(mr.path); err == nil {
		json.Unmarshal(text, mr) // the file is replaced by a rename, so it is complete
	}
	if mr.Cells == nil {
		mr.Cells = make(map[uint32]int64)
	}
	for ctx.Err() == nil {
		timeout, cancel := context.WithTimeout(ctx, time.Duration(1+rand.Int64N(int64(time.Second))))
		for c := range m.Watch(timeout, mr.Position) {
			mr.mu.Lock()
			switch c.Kind {
			case collections.Reset, collections.Cleared:
				clear(mr.Cells)
			case collections.Put:
				mr.Cells[c.Key] = c.New
			default:
				delete(mr.Cells, c.Key)
			}
			mr.Position = c.Resume
			mr.mu.Unlock()
		}
		cancel()
		mr.mu.Lock()
		text, err := json.Marshal(mr)
		mr.mu.Unlock()
		if err == nil && os.WriteFile(mr.path+".new", text, 0o600) == nil {
			os.Rename(mr.path+".new", mr.path)
		}
	}
}

// compare waits until the mirror equals the map. It must be called after writes have stopped.
func (mr *mirror) compare(ctx context.Context, m *collections.Map[uint32, int64]) error {
	if err := m.Strong(ctx); err != nil {
		return err
	}
	for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		now := maps.Collect(m.All())
		mr.mu.Lock()
		same, have := maps.Equal(now, mr.Cells), len(mr.Cells)
		mr.mu.Unlock()
		if same {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("mirror (%d entries) differs from map (%d entries)", have, len(now))
		}
	}
}
