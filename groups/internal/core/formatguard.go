package core

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A release skips the commands whose format it does not know, but fails on a snapshot in such a format. The batch that stores
// a command in a higher format than the newest snapshot therefore also adds a guard to the log's schema, which such a release
// refuses. The guard is removed once a snapshot has replaced it. See docs/decisions/0033-format-guard.md.

// Formats interprets the formats of a state machine. Format zero is readable for all releases.
type Formats interface {
	// OfCall returns the highest format of the commands in a payload, and at least floor.
	OfCall(payload []byte, count int, floor uint8) uint8
	// OfSnapshot returns the format of a snapshot that starts with the given bytes.
	OfSnapshot(prefix []byte) uint8
	// Guard returns the format in the guard of a schema, or zero if it has no guard.
	Guard(schema []byte) uint8
	// WithGuard returns the schema with a guard for a format, or without a guard if the format is zero.
	WithGuard(schema []byte, format uint8) []byte
	// SetGuarded reports that a temporary guard is being written, or that its removal is durable.
	SetGuarded(bool)
}

// formatGuard maintains the guard of a durable log.
type formatGuard struct {
	index  uint64 // raft index of the last entry that needs the guard
	format uint8  // format in the guard; zero if there is no guard
}

func (d *disk) guarded() bool { return d.guard.format != 0 }

// loadGuard resumes with the guard of the previous run.
func (d *disk) loadGuard() {
	if d.cfg.Formats != nil {
		d.guard = formatGuard{index: ^uint64(0), format: d.cfg.Formats.Guard(d.log.Schema())}
	}
}

// addGuard adds a guard to a batch whose entries need one.
func (d *disk) addGuard(b *logstore.Batch, s *snapshots) {
	formats := d.cfg.Formats
	if formats == nil || len(b.Entries) == 0 {
		return
	}
	stored := s.storedFormat()
	if !s.persistent { // the guard stays, so the commands in its format need not be decoded
		stored = d.guard.format
	}
	for _, e := range b.Entries {
		if e.GetType() != raftpb.EntryNormal || isControl(e.Data) {
			continue
		}
		format := stored
		// A malformed entry stops the member when it is committed.
		_ = calls.EachItem(e.Data, func(uint64, int) {}, func(_ uint64, count int, payload []byte) {
			format = formats.OfCall(payload, count, format)
		})
		if format > stored {
			d.guard.index = e.GetIndex()
		}
		if format > max(stored, d.guard.format) {
			d.guard.format, b.Schema = format, formats.WithGuard(d.log.Schema(), format)
		}
	}
	if b.Schema != nil && s.persistent { // the guard is temporary only if a stored snapshot can replace it
		formats.SetGuarded(true)
	}
}

// releaseGuard removes the guard if a snapshot has its format, or if a restart would not replay the guarded entries.
func (d *disk) releaseGuard(s *snapshots) {
	if !d.guarded() {
		return
	}
	last, err := d.log.LastIndex()
	if err != nil {
		return
	}
	d.guard.index = min(d.guard.index, last) // the log may have been truncated or erased
	replaces := func(sn *snapshot) bool {
		if !s.persistent || !sn.replacesLog() {
			return false // a restart would not start from this snapshot
		}
		return sn.index >= d.guard.index || s.formatOf(sn) >= d.guard.format
	}
	if last > 0 && !slices.ContainsFunc(s.all, replaces) { // an erased log needs no guard
		return
	}
	d.guard = formatGuard{}
	seq, _ := d.submit(logstore.Batch{Schema: d.cfg.Formats.WithGuard(d.log.Schema(), 0)})
	d.afterSync(seq, func() { d.cfg.Formats.SetGuarded(d.guarded()) })
}

// storedFormat returns the format of the snapshot from which the member would restart, or zero.
func (s *snapshots) storedFormat() uint8 {
	for _, sn := range slices.Backward(s.all) {
		survivesRestart := s.persistent && sn.written
		if survivesRestart && !sn.invalid {
			return s.formatOf(sn)
		}
	}
	return 0
}

// formatOf returns the format of a written snapshot, or zero if that is unknown.
func (s *snapshots) formatOf(sn *snapshot) uint8 {
	return s.cfg.Formats.OfSnapshot(s.cfg.SnapshotPrefix(sn.id))
}
