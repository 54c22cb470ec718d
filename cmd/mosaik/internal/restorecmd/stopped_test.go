package restorecmd

import (
	"path/filepath"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/filecalls"
)

// A restored store survives a power loss, even if its parent directories are new.
func TestNewStoreIsDurable(t *testing.T) {
	root := t.TempDir()
	err := filecalls.New(t).Durably(root, func() error {
		return createAtomically(filepath.Join(root, "lib", "data", "store"), func(string) error { return nil })
	})
	if err != nil {
		t.Error(err)
	}
}
