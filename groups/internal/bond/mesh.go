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
	"github.com/mosaik-go/mosaik/internal/admission"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// Env holds the dependencies of a Mesh.
type Env struct {
	Host      transport.Host
	Network   id.ID
	Directory Directory
	Logger    *slog.Logger
	Pulses    PulseCounters
}

// Intervals and limits of a Mesh.
const (
	reconcileInterval = 250 * time.Millisecond
	handshakeTimeout  = 5 * time.Second
	sendBuffer        = 24 << 20 // bytes queued for a slow peer before messages are dropped
)

// Mesh manages all bonds of a node. It is safe for concurrent use.
type Mesh struct {
	env  Env
	self id.PeerID

	wakeup chan struct{} // buffered; wakes the loop
	cancel context.CancelFunc
	ctx    context.Context
	wg     sync.WaitGroup // the loop and ticket checks

	mu      sync.Mutex // guards all following fields and the mutable fields of localGroup, mux and Bond
	groups  map[id.ID]*localGroup
	links   *peerlink.Table[*mux]
	settled bool // no bond is missing or rejected, so periodic reconciliation can skip the groups
	closed  bool
}

// localGroup is the mesh's state for one group of this node.
type localGroup struct {
	GroupConfig
	listed    peerList
	listedIDs []id.PeerID // IDs of the peers in listed; nil until the catalog is read
	rejected  map[id.PeerID]*PeerRejection

	admission        *admission.Controller // nil if the group has no validators
	self             discovery.PeerInfo    // this node's peer entry
	ownTicketDecided bool                  // whether the validators have decided on this node's ticket
	ownRejection     string                // reason last passed to Sink.OwnTicketChecked
}

// peerList holds peer entries sorted by ID. It uses less memory than a map, which matters with thousands of groups.
type peerList []discovery.PeerInfo

// find returns the entry of a peer, and whether there is one.
func (l peerList) find(peer id.PeerID) (discovery.PeerInfo, bool) {
	i, ok := slices.BinarySearchFunc(l, peer, func(e discovery.PeerInfo, peer id.PeerID) int { return e.ID().Compare(peer) })
	if !ok {
		return discovery.PeerInfo{}, false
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
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.links = peerlink.Open(&m.mu, peerlink.Config[*mux]{
		Frames:        peerlink.Frames{MaxSent: maxFrame, MaxReceived: maxFrame, Buffer: sendBuffer, Ping: pingFrame{}.append},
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

// Add adds a group to the mesh. The group must not be in the mesh already.
func (m *Mesh) Add(l GroupConfig) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	fresh := &localGroup{GroupConfig: l, rejected: make(map[id.PeerID]*PeerRejection)}
	if len(l.Validators) > 0 {
		fresh.admission = admission.New(admission.Policy{Validators: l.Validators}, m.checkTickets)
	}
	m.groups[l.Group] = fresh
	m.wake()
}

// Remove closes the bonds of a group and removes the group, without notifying its sink.
func (m *Mesh) Remove(group id.ID) { m.remove(group, link.CodeShutdown, "the group was left") }

// Fail is like Remove, but reports to the peers that the group has failed on this node.
func (m *Mesh) Fail(group id.ID) { m.remove(group, link.CodeGroupFailed, "the group failed") }

func (m *Mesh) remove(group id.ID, code link.Code, reason string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.groups[group] == nil {
		return
	}
	delete(m.groups, group)
	for x := range m.links.All() {
		delete(x.waiting, group)
		if b := x.bonds[group]; b != nil {
			b.isUp.Store(false)
			b.reason = reason
			x.setLocked(group, nil)
			x.Control((&closeFrame{group: group, code: code}).append)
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
func (m *Mesh) wake() {
	select {
	case m.wakeup <- struct{}{}:
	default:
	}
}

// loop reconciles after each change and every reconcileInterval.
func (m *Mesh) loop() {
	changed, stop := m.env.Directory.Watch()
	defer stop()
	defer m.env.Host.Watch(m.onTransportEvent)()
	ticker := time.NewTicker(reconcileInterval)
	defer ticker.Stop()
	for relist, force := true, true; ; {
		m.reconcile(time.Now(), relist, force)
		relist, force = false, false
		select {
		case <-changed:
			relist, force = true, true
		case <-m.wakeup:
			force = true
		case <-ticker.C:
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

// reconcile opens and closes links and bonds to match the catalog. It rereads the catalog for all groups if relist is
// set, and only for new groups otherwise. Unless force is set, it skips the groups while the mesh is settled.
func (m *Mesh) reconcile(now time.Time, relist, force bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return
	}
	var due map[id.PeerID]bool
	if force || !m.settled {
		due = m.dueLocked(now, relist)
	}
	for peer := range due {
		m.links.Need(peer, now)
	}
	for x := range m.links.All() {
		if len(due) > 0 {
			m.startHandshakesLocked(x, now)
		}
		m.expireHandshakesLocked(x, now)
		m.recheckVersionsLocked(x)
		if len(x.bonds) > 0 {
			m.links.Keep(x.Peer, now)
		}
	}
	m.links.Tick(now)
}

// dueLocked returns the peers for which a bond is missing and an attempt is due.
func (m *Mesh) dueLocked(now time.Time, relist bool) map[id.PeerID]bool {
	due := make(map[id.PeerID]bool)
	settled := true
	for _, l := range m.groups {
		if relist || l.listedIDs == nil {
			m.relistLocked(l)
		}
		m.admitLocked(l, now)
		for _, peer := range l.listedIDs {
			if m.attemptDueLocked(l, peer, now) {
				due[peer] = true
			}
		}
		settled = settled && !l.hasRetries() && l.admission == nil // verdicts change over time
	}
	m.settled = settled && len(due) == 0
	return due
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

// relistLocked reads from the catalog which peers list the group. A changed entry clears the backoff for its peer.
func (m *Mesh) relistLocked(l *localGroup) {
	listed := peerList(slices.SortedFunc(m.env.Directory.Members(l.Group), func(a, b discovery.PeerInfo) int { return a.ID().Compare(b.ID()) }))
	for _, e := range listed {
		peer := e.ID()
		old, known := l.listed.find(peer)
		if r := l.rejected[peer]; !known && r != nil && r.Code == link.CodeGroupFailed {
			delete(l.rejected, peer) // the peer has rejoined the group
		}
		if known && old.Version() != e.Version() {
			if r := l.rejected[peer]; r != nil {
				r.NextAttempt = time.Time{}
			}
			m.links.Retry(peer)
		}
	}
	for _, e := range l.listed {
		if _, still := listed.find(e.ID()); !still {
			m.unlistLocked(l, e.ID())
		}
	}
	l.listed, l.self = listed, m.env.Directory.Local()
	if l.listedIDs == nil || !slices.EqualFunc(listed, l.listedIDs, func(e discovery.PeerInfo, peer id.PeerID) bool { return e.ID() == peer }) {
		l.listedIDs = make([]id.PeerID, len(listed))
		for i, e := range listed {
			l.listedIDs[i] = e.ID()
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
	e, _ := l.listed.find(peer)
	return l.admission.Check(e, now).Decision == admission.Allowed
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
	m.settled = false
	b.reason = reason
	b.mux.setLocked(b.group.Group, nil)
	if b.isUp.CompareAndSwap(true, false) {
		b.group.Sink.Down(b, closed)
	}
}
