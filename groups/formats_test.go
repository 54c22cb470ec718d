package groups

import (
	"bytes"
	"errors"
	"testing"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
)

// A log, and a backup of a stopped node, are refused if their guard has an unknown format.
func TestGuardOfLaterFormat(t *testing.T) {
	var f logFormats
	own := schema{codec: "own/1", description: "int", latestFormat: 6}
	for guard, want := range map[uint8]error{0: nil, 6: nil, 7: ErrSchemaMismatch, 255: ErrSchemaMismatch} {
		stored := f.WithGuard(own.encode(), guard)
		if f.Guard(stored) != guard || !bytes.Equal(f.WithGuard(stored, 0), own.encode()) {
			t.Errorf("guard %d is stored as %q", guard, stored)
		}
		if _, err := own.checkStored(stored); !errors.Is(err, want) {
			t.Errorf("log with guard %d: got %v, want %v", guard, err, want)
		}
		if err := own.checkReplay(&format.Header{Schema: stored}); !errors.Is(err, want) {
			t.Errorf("backup with guard %d: got %v, want %v", guard, err, want)
		}
	}
}
