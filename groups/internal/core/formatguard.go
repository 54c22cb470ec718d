package core

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A release skips the commands whose format it does not know. The batch that stores the first command in a format therefore
// also adds a permanent guard to the log's schema, which such a release refuses. See docs/decisions/0033-format-guard.md.

// Formats interprets the formats of a state machine. Format zero needs no guard.
type Formats interface {
	// OfCall returns the highest format of the commands in a payload, and at least floor.
	OfCall(payload []byte, count int, floor uint8) uint8
	// Guard returns the format in the guard of a schema, or zero if it has no guard.
	Guard(schema []byte) uint8
	// WithGuard returns the schema with a guard for a format, or without a guard if the format is zero.
	WithGuard(schema []byte, format uint8) []byte
}

// loadGuard resumes with the guard of the previous run.
func (d *disk) loadGuard() {
	if d.cfg.Formats != nil {
		d.guardedFormat = d.cfg.Formats.Guard(d.log.Schema())
	}
}

// addGuard adds a guard to a batch whose entries have a higher format than the current guard.
func (d *disk) addGuard(b *logstore.Batch) {
	formats := d.cfg.Formats
	if formats == nil {
		return
	}
	format := d.guardedFormat
	for _, e := range b.Entries {
		if e.GetType() != raftpb.EntryNormal || isControl(e.Data) {
			continue
		}
		// A malformed entry stops the member when it is committed.
		_ = calls.EachItem(e.Data, func(uint64, int) {}, func(_ uint64, count int, payload []byte) {
			format = formats.OfCall(payload, count, format)
		})
	}
	if format > d.guardedFormat {
		d.guardedFormat, b.Schema = format, formats.WithGuard(d.log.Schema(), format)
	}
}
