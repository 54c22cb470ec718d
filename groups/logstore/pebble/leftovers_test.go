package pebble_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// The deletion of a group removes its empty directories, and Open removes the directories of earlier deletions. Files are never removed.
func TestDeletedGroupLeavesNoDirectory(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, kept, deleted, merged := t.TempDir(), id.Of("kept"), id.Of("deleted"), id.Of("merged")
	store := open(t, dir)
	defer func() { store.Close() }()
	for _, group := range []id.ID{kept, deleted, merged} {
		log, err := store.Open(group, func(uint64, error) {})
		check(err)
		image, err := log.Images().Create(1)
		check(err)
		check(errors.Join(image.Commit(nil), log.Close()))
	}
	archive := store.(logstore.TemporaryArchive)
	for _, group := range []id.ID{deleted, merged} {
		_, err := archive.AddTemporaryFile(group, "copy", func(io.Writer) error { return nil })
		check(err)
	}
	check(archive.RemoveFromArchive(deleted, "copy"))
	expectDirs := func(when string) {
		t.Helper()
		got, err := filepath.Glob(filepath.Join(dir, "[di]*", "*"))
		check(err)
		if want := []string{filepath.Join(dir, "dropped", merged.Short()), filepath.Join(dir, "images", kept.String())}; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", when, got, want)
		}
	}

	check(groups.DeleteStored(t.Context(), store, deleted))
	check(groups.DeleteStored(t.Context(), store, merged))
	expectDirs("after the deletion")

	check(store.Close())
	check(os.Mkdir(filepath.Join(dir, "images", deleted.String()), 0o700))
	check(os.Mkdir(filepath.Join(dir, "dropped", deleted.Short()), 0o700))
	store = open(t, dir)
	expectDirs("after Open")
}
