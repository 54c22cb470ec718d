package core

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// byteFormats represents a snapshot and a schema as one byte with the format.
type byteFormats struct{ Formats }

func (byteFormats) OfSnapshot(prefix []byte) uint8     { return prefix[0] }
func (byteFormats) WithGuard(_ []byte, f uint8) []byte { return []byte{f} }
func (byteFormats) SetGuarded(bool)                    {}

// The guard is for an entry in format 5 at index 10. The ID of each snapshot is its format.
func TestReleaseOfFormatGuard(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		last     uint64
		snapshot snapshot
		guarded  bool
	}{
		"earlier snapshot":     {10, snapshot{id: 4, index: 9, written: true, isAgreed: true}, true},
		"unwritten snapshot":   {11, snapshot{id: 5, index: 11, isAgreed: true}, true},
		"unconfirmed snapshot": {11, snapshot{id: 5, index: 11, written: true}, true},
		"same format":          {10, snapshot{id: 5, index: 9, written: true, isAgreed: true}, false},
		"overwritten entry":    {10, snapshot{id: 4, index: 10, written: true, forced: true}, false},
		"truncated log":        {9, snapshot{id: 4, index: 9, written: true, isAgreed: true}, false},
		"erased log":           {0, snapshot{}, false},
	} {
		d := &disk{env: newEnv(), guard: formatGuard{index: 10, format: 5}}
		d.log, d.cfg.Formats = newSlowLog(t), byteFormats{}
		d.cfg.SnapshotPrefix = func(id uint64) []byte { return []byte{byte(id)} }
		d.submit(logstore.Batch{Begin: &raftpb.SnapshotMetadata{Index: &tc.last}, Schema: []byte{5}})
		d.releaseGuard(&snapshots{env: d.env, persistent: true, all: []*snapshot{&tc.snapshot}})
		if got := d.log.Schema()[0] != 0; got != tc.guarded {
			t.Errorf("%s: guarded = %t, want %t", name, got, tc.guarded)
		}
	}
}
