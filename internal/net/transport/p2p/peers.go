package p2p

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	maxPeers = 1 << 16 // bounds host.peers
	maxBans  = 1 << 14 // bounds host.bans

	// duplicateGrace is how long both sides use duplicate connections before the surplus connections are closed.
	duplicateGrace = 2 * time.Second
)

// peerState is the host's record of one peer. host.mu guards it.
type peerState struct {
	addrs       []string              // addresses to dial, oldest first; copied on write
	workingAddr string                // address of the last successful dial; never evicted from addrs
	usable      []*conn               // connections that have completed the hello
	newest      transport.Incarnation // highest known incarnation; zero after Forget
	lastSeen    int64                 // monoNow value of its last activity; open connections may have a later value
	exited      bool                  // that incarnation has exited, unless it still has a connection
	rtt         time.Duration         // latest round-trip time; zero if not measured
	tags        map[string]bool       // set by Protect
	resolving   bool                  // resolveDuplicates is running
	connected   *connSignal           // shared by the dials in progress; nil if there has been none
	rejection   *relayRejection       // set if a full relay rejected the latest dial

	directLostAt time.Time // when a direct connection last broke; zero if none has
}

// peerLocked returns the record of a peer, and creates it if necessary.
func (h *host) peerLocked(p id.PeerID) *peerState {
	st := h.peers[p]
	if st == nil {
		if len(h.peers) >= maxPeers {
			h.evictPeersLocked()
		}
		st = new(peerState)
		h.peers[p] = st
	}
	return st
}

// evictPeersLocked removes up to a tenth of the peers. It keeps connected and protected peers.
func (h *host) evictPeersLocked() {
	left := maxPeers / 10
	for p, st := range h.peers {
		if left == 0 {
			return
		}
		if len(st.usable) == 0 && len(st.tags) == 0 {
			delete(h.peers, p)
			left--
		}
	}
}

// best returns the connection to use, or nil. It prefers direct connections, then connections that the smaller peer ID
// dialed, and then the latest connection. Both sides know the dial sequence numbers, so they choose the same
// connection.
func (st *peerState) best() *conn {
	var best *conn
	for _, c := range st.usable {
		if best == nil || c.betterThan(best) {
			best = c
		}
	}
	return best
}

// betterThan reports whether c is preferred to another connection to the same peer.
func (c *conn) betterThan(o *conn) bool {
	if direct := c.circuit == nil; direct != (o.circuit == nil) {
		return direct
	}
	if p := c.dialedBySmallerID(); p != o.dialedBySmallerID() {
		return p
	}
	return c.dialSeq > o.dialSeq
}

// dialedBySmallerID reports whether the side with the smaller peer ID dialed the connection.
func (c *conn) dialedBySmallerID() bool { return c.dialed == (c.host.self.Compare(c.peer) < 0) }

// connSignal is a context that is canceled when a connection to a peer becomes usable.
type connSignal struct {
	context.Context
	fire context.CancelFunc
}

// untilUsable returns a context that is also canceled when any inbound or outbound connection to the peer becomes
// usable. If direct is set, the context is not canceled early, because that connection might be relayed.
func (h *host) untilUsable(ctx context.Context, p id.PeerID, direct bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	if direct {
		return ctx, cancel
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peerLocked(p)
	if len(st.usable) > 0 {
		cancel()
		return ctx, cancel
	}
	if st.connected == nil {
		c, end := context.WithCancel(context.Background())
		st.connected = &connSignal{c, end}
	}
	stop := context.AfterFunc(st.connected, cancel)
	return ctx, func() { stop(); cancel() }
}

// remove removes a connection from the usable list, and reports whether it was present.
func (st *peerState) remove(c *conn) bool {
	i := slices.Index(st.usable, c)
	if i >= 0 {
		st.usable = slices.Delete(slices.Clone(st.usable), i, i+1)
	}
	return i >= 0
}

// announceStreamsLocked sends the pending stream headers to a peer that has duplicate connections.
func (h *host) announceStreamsLocked(st *peerState) {
	var pending []*stream
	for _, c := range st.usable {
		pending = append(pending, c.setHasDuplicate(len(st.usable) > 1)...)
	}
	if len(pending) == 0 {
		return
	}
	h.spawnLocked(func() {
		for _, s := range pending {
			s.sendHeader(nil)
		}
	})
}

// peerUsesAllConns reports whether the peer has been using all of its connections for duplicateGrace. By then it has
// chosen the same connection as this side, and any streams that it opened on the other connections have arrived.
func (st *peerState) peerUsesAllConns() bool {
	latest := monoNow() - int64(duplicateGrace)
	return !slices.ContainsFunc(st.usable, func(c *conn) bool {
		met := c.firstPingAt.Load()
		return met == 0 || met > latest
	})
}

// resolveDuplicates reduces the connections to a peer to one. Once both sides have had time to see all connections, it
// closes each surplus connection as soon as that has no streams.
func (h *host) resolveDuplicates(p id.PeerID) {
	tick := time.NewTicker(duplicateGrace)
	defer tick.Stop()
	for chans.Wait(h.ctx, tick.C) {
		h.closeConns(h.confirmedStaleConns(p), link.CodeTimeout)
		h.mu.Lock()
		st := h.peers[p]
		if st == nil || len(st.usable) < 2 {
			if st != nil {
				st.resolving = false
				h.announceStreamsLocked(st)
			}
			h.mu.Unlock()
			return
		}
		keep, met := st.best(), st.peerUsesAllConns()
		var idle []*conn
		for _, c := range st.usable {
			if met && c != keep && c.streams.Load() == 0 {
				idle = append(idle, c)
			}
		}
		h.mu.Unlock()
		h.closeConns(idle, link.CodeUnneeded)
	}
}

func (h *host) Connected(p id.PeerID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[p]
	return st != nil && len(st.usable) > 0
}

func (h *host) Peers() []id.PeerID {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []id.PeerID
	for p, st := range h.peers {
		if len(st.usable) > 0 {
			out = append(out, p)
		}
	}
	slices.SortFunc(out, id.PeerID.Compare)
	return out
}

func (h *host) Connections() []transport.Connection {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []transport.Connection
	for p, st := range h.peers {
		if c := st.best(); c != nil {
			out = append(out, transport.Connection{Peer: p, Transport: c.transport, Dialled: c.dialed, Since: c.createdAt, Relay: c.relay()})
		}
	}
	slices.SortFunc(out, func(a, b transport.Connection) int { return a.Peer.Compare(b.Peer) })
	return out
}

func (h *host) RTT(p id.PeerID) (time.Duration, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[p]
	if st == nil || len(st.usable) == 0 || st.rtt == 0 {
		return 0, false
	}
	return st.rtt, true
}

func (h *host) Supersede(p id.PeerID, newest transport.Incarnation, sinceSeen time.Duration) {
	h.mu.Lock()
	old := h.supersedeLocked(p, newest, monoNow()-int64(sinceSeen))
	if st := h.peers[p]; sinceSeen == transport.SilentForever && newest == st.newest {
		st.exited = true
	}
	h.mu.Unlock()
	if sinceSeen != transport.SilentForever {
		h.nat.PeerReachable(p)
	}
	h.closeConns(old, link.CodeSupplanted)
}

// supersedeLocked records the newest incarnation of a peer and when it was last seen. It returns the connections of
// older incarnations.
func (h *host) supersedeLocked(p id.PeerID, newest transport.Incarnation, seen int64) (old []*conn) {
	st := h.peerLocked(p)
	switch {
	case newest < st.newest:
		return nil
	case newest == st.newest:
		if seen > st.lastSeen {
			st.lastSeen, st.exited = seen, false
		}
		return nil
	}
	st.newest, st.lastSeen, st.exited = newest, seen, false
	for _, c := range st.usable {
		if c.incarnation < newest {
			old = append(old, c)
		}
	}
	return old
}

// newestOf returns the newest incarnation of a peer and the time since it was last seen.
func (h *host) newestOf(p id.PeerID) (newest transport.Incarnation, sinceSeen time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peers[p]
	if st == nil {
		return 0, 0
	}
	seen, exited := st.lastSeen, st.exited
	for _, c := range st.usable {
		if c.incarnation == st.newest {
			seen, exited = max(seen, c.lastActivity()), false
		}
	}
	if exited {
		return st.newest, transport.SilentForever
	}
	return st.newest, time.Duration(max(0, monoNow()-seen))
}

func (h *host) Forget(p id.PeerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[p]; st != nil && len(st.usable) == 0 {
		st.newest, st.lastSeen, st.exited = 0, 0, false
	}
}

func (h *host) ExceedIncarnation(known transport.Incarnation, sinceSeen time.Duration) bool {
	raised, duplicate := h.life.Exceed(known, sinceSeen)
	if raised {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.emitLocked(transport.Event{Kind: transport.IncarnationRaised, Peer: h.self, Incarnation: h.Incarnation()})
	}
	return !duplicate
}

// handleSupplanted handles a peer's report that it knows a newer incarnation of this node's identity.
func (h *host) handleSupplanted(reporter id.PeerID, newest transport.Incarnation, sinceSeen time.Duration) {
	if h.isClosing() || h.ExceedIncarnation(newest, sinceSeen) {
		return
	}
	h.mu.Lock()
	h.emitLocked(transport.Event{Kind: transport.DuplicateIdentity, Peer: h.self, Code: link.CodeSupplanted})
	h.mu.Unlock()
	// Package discovery logs the warning.
	h.log.Debug("a peer knows a newer incarnation of this identity", "peer", reporter)
}

func (h *host) Ban(p id.PeerID, d time.Duration) {
	h.mu.Lock()
	h.banLocked(p, time.Now().Add(d))
	h.mu.Unlock()
	h.log.Debug("peer banned", "peer", p, "for", d)
	h.Disconnect(p, link.CodeBanned)
}

// banLocked records a ban. If the table is full, it evicts the ban that expires first. The table needs a bound because
// an attacker can create any number of identities.
func (h *host) banLocked(p id.PeerID, until time.Time) {
	if _, known := h.bans[p]; !known && len(h.bans) >= maxBans {
		var first id.PeerID
		var earliest time.Time
		for o, at := range h.bans {
			if earliest.IsZero() || at.Before(earliest) {
				first, earliest = o, at
			}
		}
		delete(h.bans, first)
	}
	h.bans[p] = until
}

func (h *host) bannedLocked(p id.PeerID) bool {
	until, ok := h.bans[p]
	return ok && time.Now().Before(until)
}

func (h *host) Protect(p id.PeerID, tag string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := h.peerLocked(p)
	if st.tags == nil {
		st.tags = make(map[string]bool)
	}
	st.tags[tag] = true
}

func (h *host) Unprotect(p id.PeerID, tag string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[p]; st != nil {
		delete(st.tags, tag)
	}
}
