// Package restoring records the groups of a store whose restore has started but not finished, so that no node starts with a part
// of a backup.
//
// Its tests are in cmd/mosaik and e2e/scenarios/restoretest.
package restoring

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// DirSuffix is appended to the directory of a new store until its restore has finished.
const DirSuffix = ".restoring"

// ErrUnfinished reports that a store holds at most a part of a backup.
var ErrUnfinished = errors.New("a restore into this store has not finished")

// Groups holds the names of groups by ID. It is stored in JSON as the note with the key noteKey.
type Groups map[id.ID]string

var (
	noteKey  = id.ID{}.Derive([]byte("unfinished restore"))
	updateMu sync.Mutex // serializes the changes of the note
)

// Load returns the groups whose restore has not finished. A store that is not a durable [logstore.Notebook] has none.
func Load(store logstore.Store) (Groups, error) {
	all := make(Groups)
	book, ok := store.(logstore.Notebook)
	if !ok || !store.Durable() {
		return all, nil
	}
	note, err := book.LoadNote(noteKey)
	if err == nil && len(note) > 0 {
		err = json.Unmarshal(note, &all)
	}
	if err != nil {
		return nil, fmt.Errorf("read the list of unfinished restores: %w", err)
	}
	return all, nil
}

// Add records that the restore of groups has started, and blocks until the record is safe.
func Add(store logstore.Store, groups Groups) error {
	return update(store, func(all Groups) { maps.Copy(all, groups) })
}

// Remove reverts [Add] for all given groups atomically.
func Remove(store logstore.Store, groups ...id.ID) error {
	return update(store, func(all Groups) {
		for _, g := range groups {
			delete(all, g)
		}
	})
}

func update(store logstore.Store, change func(Groups)) error {
	book, ok := store.(logstore.Notebook)
	if !ok || !store.Durable() {
		return nil
	}
	updateMu.Lock()
	defer updateMu.Unlock()
	all, err := Load(store)
	if err != nil {
		return err
	}
	change(all)
	var note []byte
	if len(all) > 0 {
		note, _ = json.Marshal(all) // IDs and strings are always valid
	}
	return book.SaveNote(noteKey, note)
}

// Check returns an error that wraps [ErrUnfinished] if the restore of a group has not finished. It first removes the marks
// of groups that have a history: v0.7 or an earlier release, which ignores an unfinished restore, has started them, so they may have acknowledged writes.
func Check(store logstore.Store) error {
	all, err := Load(store)
	if err != nil || len(all) == 0 {
		return err
	}
	err = update(store, func(marked Groups) {
		maps.DeleteFunc(marked, func(group id.ID, _ string) bool { return hasHistory(store, group) })
		all = marked
	})
	if len(all) == 0 {
		return err
	}
	first := slices.MinFunc(slices.Collect(maps.Keys(all)), id.ID.Compare)
	target := diagnose.Target{Group: first.Short(), Store: diagnose.StoreDir(store)}
	return fmt.Errorf("%w for %s, such as %s; repeat the restore, or abandon it: run %s, and repeat that for each such group that %s shows",
		ErrUnfinished, humanize.Count(len(all), "group"), names.Label(all[first], target.Group),
		target.Command("store delete DIR GROUP --yes"), target.Command("store list DIR"))
}

// hasHistory reports whether a node has started a group. It returns false if the log cannot be opened.
func hasHistory(store logstore.Store, group id.ID) bool {
	log, err := store.Open(group, func(uint64, error) {})
	if err != nil {
		return false
	}
	defer log.Close()
	return len(log.Record()) > 0
}
