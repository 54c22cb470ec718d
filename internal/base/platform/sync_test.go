package platform

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Each directory that gets a new entry is synced, and a failed sync is reported.
func TestDirectoriesAreSynced(t *testing.T) {
	var synced []string
	original := syncDir
	t.Cleanup(func() { syncDir = original })
	syncDir = func(dir string) error {
		synced = append(synced, dir)
		return original(dir)
	}
	root := t.TempDir()
	dir := filepath.Join(root, "a", "b")
	part, whole := filepath.Join(dir, "part"), filepath.Join(dir, "whole")
	if err := errors.Join(MkdirAllSynced(dir, 0o700), os.WriteFile(part, nil, 0o600), RenameSynced(part, whole)); err != nil {
		t.Fatal(err)
	}
	if want := []string{filepath.Dir(dir), root, dir}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
	broken := errors.New("broken")
	syncDir = func(string) error { return broken }
	if err := RenameSynced(whole, part); !errors.Is(err, broken) {
		t.Errorf("a failed sync returns %v", err)
	}
}
