package discovery

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// handleConflict handles an update that carries this node's identity but was not signed by this incarnation. If the
// update comes from an earlier run, the host raises its incarnation above it. If the other node is still running,
// handleConflict reports the duplicate and returns true.
func (d *Discovery) handleConflict(u wire.Update) (duplicate bool) {
	known, age := transport.Incarnation(u.Start()), milliseconds(u.Age)
	if known == transport.Incarnation(d.store.local().Start()) {
		known++ // the other run had the same incarnation
	}
	if u.Departure != nil {
		age = transport.SilentForever
	}
	if d.host.ExceedIncarnation(known, age) {
		return false
	}
	d.reportDuplicate(u.Start())
	return true
}

// reportDuplicate records and logs another node with this node's identity. start is that node's incarnation, or zero if
// it is unknown.
func (d *Discovery) reportDuplicate(start int64) {
	if !d.store.recordDuplicate(start) {
		return
	}
	d.log.Error(duplicateNote)
}

// duplicateNote explains a duplicate identity to the user.
const duplicateNote = "another node runs with this node's key, and peers use the node that started last: if a copy of this node's directory is running, stop the copy"

// duplicateTTL is how long a duplicate is reported after it was last seen. Peers that reject this node because of the
// duplicate are redialed at shorter intervals, which renews the report.
const duplicateTTL = 3 * time.Minute

// duplicateLocked returns the current duplicate, or nil if there is none.
func (s *store) duplicateLocked() *DuplicateStatus {
	if s.duplicate != nil && time.Since(s.duplicate.At) > duplicateTTL {
		return nil
	}
	return s.duplicate
}

// HasDuplicate implements [agent.Agent].
func (na nodeAgent) HasDuplicate() bool {
	na.store.mu.Lock()
	defer na.store.mu.Unlock()
	return na.store.duplicateLocked() != nil
}

// recordDuplicate records another node with this node's identity. It emits an event and returns true, unless the same
// duplicate was reported recently.
func (s *store) recordDuplicate(start int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := &DuplicateStatus{At: time.Now(), Times: 1}
	if last := s.duplicate; last != nil {
		next.Times = last.Times + 1
		next.Start = last.Start
	}
	another := false
	if start != 0 {
		next.Start = time.UnixMilli(start)
		another = s.duplicate != nil && !next.Start.Equal(s.duplicate.Start)
	}
	s.duplicate = next
	if !s.shouldWarnLocked("duplicate") && !another {
		return false
	}
	local := s.core.Local().Entry
	s.events = append(s.events, Event{Kind: DuplicateIdentity, Peer: local.Peer, Entry: PeerEntry{local}})
	s.scheduleFlushLocked(flushNow)
	return true
}
