package discovery

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// contest judges news of this node's identity that this life has not signed. A former life is exceeded, which changes the
// host's incarnation; if the other life is not over, that is reported. It returns whether it was.
func (d *Discovery) contest(u wire.Update) (rival bool) {
	known, quiet := transport.Incarnation(u.Start()), milliseconds(u.Age)
	if known == transport.Incarnation(d.store.local().Start()) {
		known++ // that life had the same number
	}
	if u.Depart != nil {
		quiet = transport.Over
	}
	if d.host.Outlive(known, quiet) {
		return false
	}
	d.duplicateReported(u.Start())
	return true
}

// duplicateReported records another node with this one's identity, opened at start if that is known.
func (d *Discovery) duplicateReported(start int64) {
	if !d.store.noteDuplicate(start) {
		return
	}
	d.log.Error(duplicateNote)
}

// duplicateNote says what another node with this one's identity means.
const duplicateNote = "another node runs with this node's key, and peers use the node that started last: if a copy of this node's directory is running, stop the copy"

// duplicateStays is how long another node with this one's identity counts after it was last noticed. Peers that refuse
// this node because of it are asked again more often.
const duplicateStays = 3 * time.Minute

// duplicateLocked returns the other node with this one's identity, nil if there is none.
func (s *store) duplicateLocked() *DuplicateStatus {
	if s.duplicate != nil && time.Since(s.duplicate.At) > duplicateStays {
		return nil
	}
	return s.duplicate
}

// Contested reports whether another node uses this node's identity.
//
// Deprecated: Check the Duplicate field of [Discovery.Status], or watch for [DuplicateIdentity] events.
func (d *Discovery) Contested() bool { return inner{d}.HasDuplicate() }

// HasDuplicate implements [agent.Agent].
func (d inner) HasDuplicate() bool {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	return d.store.duplicateLocked() != nil
}

// goneAfter is for how long a peer that was lost has to stay so until its life counts as over, and an older one with the
// same identity may take its place: longer than a connection is broken by chance.
const goneAfter = 15 * time.Second

// gone records that the life of a peer is over, if it is still lost after the time.
func (d *Discovery) gone(l life, after time.Duration) {
	select {
	case <-time.After(after):
	case <-d.loopCtx.Done():
		return
	}
	if d.store.lostLife(l) {
		d.host.Supersede(l.peer, l.incarnation, transport.Over)
	}
}

// noteDuplicate records another node with this identity. It reports whether that is worth telling, and has an event
// tell it.
func (s *store) noteDuplicate(start int64) bool {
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
	if !s.tellLocked("duplicate") && !another {
		return false
	}
	local := s.core.Local().Entry
	s.events = append(s.events, Event{Kind: DuplicateIdentity, Peer: local.Peer, Entry: PeerEntry{local}})
	s.note(urgent)
	return true
}
