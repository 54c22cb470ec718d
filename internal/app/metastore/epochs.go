package metastore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"sync"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
)

// epochFile records the epoch of each run-time collection in a node's store. A node that was down compares it with the
// definitions to find the collections that were deleted in the meantime. It is safe for concurrent use.
type epochFile struct {
	path string // empty if the node has no store

	mu     sync.Mutex
	epochs map[string]uint64 // by Key.mapKey
}

func readEpochFile(path string) (*epochFile, error) {
	f := &epochFile{path: path}
	if path == "" {
		return f, nil
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return f, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &f.epochs)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// get returns the epoch of a collection, or zero if the node does not have it.
func (f *epochFile) get(key Key) uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.epochs[key.mapKey()]
}

// keys returns the collections that the node has.
func (f *epochFile) keys() (keys []Key) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for text := range f.epochs {
		keys = append(keys, parseMapKey(text))
	}
	return keys
}

// set durably records the epoch of a collection. Zero removes the entry.
func (f *epochFile) set(key Key, epoch uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.epochs[key.mapKey()] == epoch {
		return nil
	}
	next := map[string]uint64{}
	maps.Copy(next, f.epochs)
	next[key.mapKey()] = epoch
	if epoch == 0 {
		delete(next, key.mapKey())
	}
	if f.path != "" {
		text, _ := json.MarshalIndent(next, "", "  ") // strings and numbers cannot fail
		if err := (fileutil.AtomicFile{Path: f.path, TempPath: f.path + ".tmp"}).WriteBytes(append(text, '\n')); err != nil {
			return err
		}
	}
	f.epochs = next
	return nil
}
