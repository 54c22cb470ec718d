// Package bond connects the members of groups. Two nodes that share groups have one link between them; see package
// peerlink. Each group has a numbered channel on that link, called a bond. A bond is established when both sides have
// proven that they know the group key.
//
// A node's [Mesh] reads from the catalog which peers are in which groups, and opens the necessary links and bonds. It
// retries rejected bonds with exponential backoff.
package bond

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// Env holds the dependencies of a Mesh.
type Env struct {
	Host      transport.Host
	Network   id.ID
	Directory Directory
	Logger    *slog.Logger
	Pulses    PulseCounters
	Memory    memory.Limit // sizes the send buffers
}

const reconcileInterval = 250 * time.Millisecond

// SendBuffer returns the bytes of one group that are queued for a slow peer before messages are dropped.
func SendBuffer(limit memory.Limit) int { return limit.Buffer(24 << 20) }

// Mesh manages all bonds of a node. It is safe for concurrent use.
type Mesh struct {
	env  Env
	self id.PeerID

	parked parkedBonds

	wakeup chan struct{} // buffered; wakes the loop
	cancel context.CancelFunc
	ctx    context.Context
	wg     sync.WaitGroup // the loop and ticket checks

	mu     sync.Mutex // guards all following fields and the mutable fields of localGroup, mux and Bond
	groups map[id.ID]*localGroup
	links  peerlink.Table[*mux]
	// unsettled holds the groups that the next reconciliation must look at. The others wait for a change of the catalog
	// or for a link.
	unsettled map[*localGroup]struct{}
	unlinked  map[id.PeerID]struct{} // peers without a link for which a handshake is due
	recount   bool                   // unlinked may be outdated, because a group or an entry has changed
	closed    bool
}

// localGroup is the mesh's state for one group of this node.
type localGroup struct {
	*GroupConfig
	listed    peerList    // the versions may be outdated while the group is settled
	listedIDs []id.PeerID // IDs of the peers in listed; nil until the catalog is read
	rejected  map[id.PeerID]*PeerRejection

	admission        *admission.Controller // nil if the group has no validators
	self             discovery.PeerInfo    // this node's peer entry, if admission is set
	ownTicketDecided bool                  // whether the validators have decided on this node's ticket
	ownRejection     string                // reason last passed to Sink.OwnTicketChecked
}

// listedPeer is a peer whose entry lists a group.
type listedPeer struct {
	id      id.PeerID
	version discovery.Version
	// entry is nil unless the group has validators. Other groups are rarely relisted, and would each retain another
	// version of the entry.
	entry *discovery.PeerInfo
}

// peerList holds peers sorted by ID. It uses less memory than a map, which matters with thousands of groups.
type peerList []listedPeer

// find returns a peer, and whether it is listed.
func (l peerList) find(peer id.PeerID) (listedPeer, bool) {
	i, ok := slices.BinarySearchFunc(l, peer, func(e listedPeer, peer id.PeerID) int { return e.id.Compare(peer) })
	if !ok {
		return listedPeer{}, false
	}
	return l[i], true
}

// Start starts a mesh, which handles [Protocol] on the host until it is closed.
func Start(env Env) *Mesh {
	ctx, cancel := context.WithCancel(context.Background())
	m := &Mesh{
		env:    env,
		self:   env.Host.ID(),
		wakeup: make(chan struct{}, 1),
		ctx:    ctx,
		cancel: cancel,
		groups: make(map[id.ID]*localGroup),
		parked: parkedBonds{byLink: make(map[*mux][]parkedBond)},

		unsettled: make(map[*localGroup]struct{}),
		unlinked:  make(map[id.PeerID]struct{}),
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.links = peerlink.Open(&m.mu, peerlink.Config[*mux]{
		MaxSent: maxFrame, MaxReceived: maxFrame, Ping: pingFrame{}.append,
		Buffer: SendBuffer(env.Memory), SharedBacklog: env.Memory.Buffer(link.DefaultSharedBacklog),
		Host:          env.Host,
		Logger:        env.Logger,
		Protocol:      Protocol,
		Shared:        true,
		DuplicateCode: link.CodeGroupAlreadyBonded,
		Open:          m.open,
		Changed:       m.wake,
	})
	m.wg.Go(m.loop)
	return m
}

// Add adds a group to the mesh. The group must not be in the mesh already. The mesh keeps l, which must not change afterward.
func (m *Mesh) Add(l *GroupConfig) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	fresh := &localGroup{GroupConfig: l, rejected: make(map[id.PeerID]*PeerRejection)}
	if len(l.Validators) > 0 {
		fresh.admission = admission.New(admission.Policy{Validators: l.Validators, Log: m.env.Logger}, m.checkTickets)
	}
	m.groups[l.Group], m.unsettled[fresh] = fresh, struct{}{}
	m.wake()
}

// Remove closes the bonds of a group and removes the group, without notifying its sink.
func (m *Mesh) Remove(group id.ID) { m.remove(group, link.CodeShutdown) }

// Fail is like Remove, but reports to the peers that the group has failed on this node.
func (m *Mesh) Fail(group id.ID) { m.remove(group, link.CodeGroupFailed) }

func (m *Mesh) remove(group id.ID, code link.Code) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.groups[group] == nil {
		return
	}
	delete(m.unsettled, m.groups[group])
	delete(m.groups, group)
	m.recount = len(m.unlinked) > 0
	for x := range m.links.All() {
		delete(x.waiting, group)
		if b := x.bonds[group]; b != nil {
			b.isUp.Store(false)
			x.setLocked(group, nil)
			b.lane().Control((&closeFrame{group: group, code: code}).append)
		}
	}
}

// Rejections returns the peers whose bonds for the group were rejected, sorted by peer ID.
func (m *Mesh) Rejections(group id.ID) []PeerRejection {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.groups[group]
	if l == nil {
		return nil
	}
	var out []PeerRejection
	for _, r := range l.rejected {
		out = append(out, *r)
	}
	for _, r := range l.denialsLocked(time.Now()) {
		if l.rejected[r.Peer] == nil {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b PeerRejection) int { return a.Peer.Compare(b.Peer) })
	return out
}

// Close flushes and closes all links, and waits for the goroutines of the mesh.
func (m *Mesh) Close() { m.shutdown(true) }

// Kill is like Close but does not flush the links.
func (m *Mesh) Kill() { m.shutdown(false) }

func (m *Mesh) shutdown(flush bool) {
	m.mu.Lock()
	m.closed = true
	m.mu.Unlock()
	m.cancel()
	m.links.Close(flush)
	m.wg.Wait()
}

// wake wakes the loop.
func (m *Mesh) wake() { chans.Signal(m.wakeup) }

// loop reconciles after each change and every reconcileInterval.
func (m *Mesh) loop() {
	changed, stop := m.env.Directory.Watch()
	defer stop()
	defer m.env.Host.Watch(m.onTransportEvent)()
	timer := time.NewTimer(reconcileInterval)
	defer timer.Stop()
	for update := true; ; {
		m.reconcile(time.Now(), update)
		update = false
		select {
		case <-changed:
			update = true
		case <-m.wakeup:
		case <-timer.C:
			timer.Reset(backoff.UntilMultiple(reconcileInterval))
		case <-m.ctx.Done():
			return
		}
	}
}

// onTransportEvent notifies all groups when a peer's process has exited.
func (m *Mesh) onTransportEvent(ev transport.Event) {
	if ev.Kind != transport.PeerExited {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.groups {
		l.Sink.ProcessExited(ev.Peer, ev.Incarnation)
	}
}

// reconcile opens and closes links and bonds to match the catalog. If update is set, it rereads the catalog. It looks only
// at the unsettled groups.
func (m *Mesh) reconcile(now time.Time, update bool) {
	var groups []id.ID
	var peers []id.PeerID
	if update {
		groups, peers = m.env.Directory.Update()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	m.updateLocked(groups, peers)
	if m.recount {
		m.recount = false
		clear(m.unlinked)
		for _, l := range m.groups {
			m.unsettled[l] = struct{}{}
		}
	}
	if len(m.unsettled) > 0 {
		groups := m.unsettled
		m.unsettled = make(map[*localGroup]struct{})
		for l := range groups {
			m.reconcileGroupLocked(l, now)
		}
	}
	for peer := range m.unlinked {
		if _, linked := m.links.Get(peer); linked {
			delete(m.unlinked, peer) // open has started the handshakes
		}
		m.links.Need(peer, now)
	}
	for x := range m.links.All() {
		m.expireHandshakesLocked(x, now)
		if len(x.bonds) > 0 {
			m.links.Keep(x.Peer, now)
		}
	}
	m.links.Tick(now)
}

// reconcileGroupLocked starts the handshakes that are due for a group, and records which links it needs.
func (m *Mesh) reconcileGroupLocked(l *localGroup, now time.Time) {
	if l.listedIDs == nil {
		m.relistLocked(l)
	}
	m.admitLocked(l, now)
	for _, peer := range l.listedIDs {
		if !m.attemptDueLocked(l, peer, now) {
			continue
		}
		if x, linked := m.links.Get(peer); linked {
			m.sendHelloLocked(l, x)
		} else {
			m.unlinked[peer] = struct{}{}
		}
	}
	if l.hasRetries() || l.admission != nil { // verdicts change over time
		m.unsettled[l] = struct{}{}
	}
}

// hasRetries reports whether any rejected bond may be retried. Peers on which the group has failed are not retried
// while they are unlisted.
func (l *localGroup) hasRetries() bool {
	for peer, r := range l.rejected {
		if _, listed := l.listed.find(peer); listed || r.Code != link.CodeGroupFailed {
			return true
		}
	}
	return false
}

// updateLocked relists the groups that a change of the catalog can affect: those whose members have changed, and those
// that depend on the tickets or versions of entries, which are always unsettled.
func (m *Mesh) updateLocked(groups []id.ID, peers []id.PeerID) {
	if len(groups) == 0 && len(peers) == 0 {
		return
	}
	for _, peer := range peers {
		m.links.Retry(peer)
	}
	for _, group := range groups {
		if l := m.groups[group]; l != nil {
			m.unsettled[l] = struct{}{}
		}
	}
	for l := range m.unsettled {
		m.relistLocked(l)
	}
	m.recount = len(m.unlinked) > 0
}

// relistLocked reads from the catalog which peers list the group. A changed entry clears the backoff for its peer.
func (m *Mesh) relistLocked(l *localGroup) {
	var listed peerList
	for e := range m.env.Directory.Members(l.Group) {
		p := listedPeer{id: e.ID(), version: e.Version()}
		if l.admission != nil {
			p.entry = new(e)
		}
		listed = append(listed, p)
	}
	slices.SortFunc(listed, func(a, b listedPeer) int { return a.id.Compare(b.id) })
	for _, e := range listed {
		peer := e.id
		old, known := l.listed.find(peer)
		if r := l.rejected[peer]; !known && r != nil && r.Code == link.CodeGroupFailed {
			delete(l.rejected, peer) // the peer has rejoined the group
		}
		if known && old.version != e.version {
			if r := l.rejected[peer]; r != nil {
				r.NextAttempt = time.Time{}
			}
			m.links.Retry(peer)
		}
	}
	for _, e := range l.listed {
		if _, still := listed.find(e.id); !still {
			m.unlistLocked(l, e.id)
		}
	}
	l.listed = listed
	if l.admission != nil {
		l.self = m.env.Directory.Local()
	}
	if l.listedIDs == nil || !slices.EqualFunc(listed, l.listedIDs, func(e listedPeer, peer id.PeerID) bool { return e.id == peer }) {
		l.listedIDs = make([]id.PeerID, len(listed))
		for i, e := range listed {
			l.listedIDs[i] = e.id
		}
		l.Sink.Listed(l.listedIDs)
		for peer, r := range l.rejected {
			// Keep a few failures, because they explain why a peer is not listed.
			if _, still := listed.find(peer); !still && (r.Code != link.CodeGroupFailed || len(l.rejected) > maxFailedPeers) {
				delete(l.rejected, peer)
			}
		}
	}
}

// attemptDueLocked reports whether a bond to the peer is missing and an attempt is due.
func (m *Mesh) attemptDueLocked(l *localGroup, peer id.PeerID, now time.Time) bool {
	if m.bondLocked(l, peer) != nil {
		return false
	}
	if r := l.rejected[peer]; r != nil && now.Before(r.NextAttempt) {
		return false
	}
	if l.admission == nil {
		return true
	}
	e, listed := l.listed.find(peer)
	return listed && l.admission.Check(*e.entry, now).Decision == admission.Allowed
}

// bondLocked returns the group's bond to a peer, even during the handshake, or nil if there is none.
func (m *Mesh) bondLocked(l *localGroup, peer id.PeerID) *Bond {
	if x, ok := m.links.Get(peer); ok {
		return x.bonds[l.Group]
	}
	return nil
}

// downLocked removes a bond and notifies the sink if the bond was established.
func (m *Mesh) downLocked(b *Bond, closed bool, reason string) {
	m.unsettled[b.group] = struct{}{}
	b.mux.setLocked(b.group.Group, nil)
	b.lane().Discard()
	if b.isUp.CompareAndSwap(true, false) {
		b.reason = reason
		b.group.Sink.Down(b, closed)
	}
}
