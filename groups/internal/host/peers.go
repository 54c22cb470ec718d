package host

import (
	"errors"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// announceVoters asks discovery to keep looking for the durable voters. Such a voter returns with the same identity,
// even after a graceful shutdown, and the group may need it for a quorum.
func (l *loop) announceVoters(s *core.Status) {
	if len(s.Members) == 0 {
		return // an unjoined member does not know the voters
	}
	var voters []id.PeerID
	for _, m := range s.Members {
		if m.Voter && m.Durable && m.Peer != l.svc.node.ID() {
			voters = append(voters, m.Peer)
		}
	}
	l.expectMembers(voters)
}

// expectMembers makes discovery dial the peers for as long as they are missing.
func (l *loop) expectMembers(peers []id.PeerID) {
	if !slices.Equal(peers, l.expectedVoters) {
		l.expectedVoters = peers
		l.svc.node.Agent.SetExpectedMembers(l.cfg.ID, peers)
	}
}

// The transport reports that a peer's process has exited, but the engine needs to know which members ran in that
// process. Hellos provide the mapping: each hello arrives on a connection to one incarnation of a peer, and carries the
// boot nonce of the engine that sent it. Hellos that arrive after the exit are handled in the same way.

// incarnationID identifies one incarnation of a peer.
type incarnationID struct {
	peer        id.PeerID
	incarnation transport.Incarnation
}

// peerProcess describes the latest known incarnation of a peer.
type peerProcess struct {
	peer        id.PeerID
	incarnation transport.Incarnation
	nonces      []uint64 // boot nonces of its engines, one for each time it joined the group
	exited      bool     // whether the process is known to have exited
}

const (
	maxPeerProcesses = 1024 // beyond this limit, the entries of peers without a bond are evicted
	maxNonces        = 16
)

// process returns the record of an incarnation, or nil if a later incarnation is known.
func (l *loop) process(key incarnationID) *peerProcess {
	all := *l.processes
	i := slices.IndexFunc(all, func(x *peerProcess) bool { return x.peer == key.peer })
	if i >= 0 && all[i].incarnation >= key.incarnation {
		if all[i].incarnation > key.incarnation {
			return nil
		}
		return all[i]
	}
	isFull := len(all) >= maxPeerProcesses
	all = slices.DeleteFunc(all, func(x *peerProcess) bool { return x.peer == key.peer || isFull && l.bonds[x.peer] == nil })
	x := &peerProcess{peer: key.peer, incarnation: key.incarnation}
	*l.processes = append(all, x)
	return x
}

// recordNonce records the boot nonce of an engine that a peer runs.
func (l *loop) recordNonce(key incarnationID, nonce uint64) {
	x := l.process(key)
	if x == nil || slices.Contains(x.nonces, nonce) {
		return
	}
	if len(x.nonces) >= maxNonces {
		x.nonces = x.nonces[1:]
	}
	x.nonces = append(x.nonces, nonce)
	if x.exited {
		l.engine.ProcessExited(l.svc.now(), nonce)
	}
}

// processExited reports to the engine which members ran in a process that has exited.
func (l *loop) processExited(key incarnationID) {
	x := l.process(key)
	if x == nil || x.exited {
		return
	}
	x.exited = true
	for _, nonce := range x.nonces {
		l.engine.ProcessExited(l.svc.now(), nonce)
	}
}

// localMembers implements core.Config.LocalMembers.
func (g *Group) localMembers(since time.Duration) ([]core.LocalNode, error) {
	found, err := g.svc.node.Agent.LocalMembers(g.cfg.ID, g.svc.start.Add(since))
	if errors.Is(err, agent.ErrRegistryPending) {
		return nil, core.ErrLocalMembersPending
	}
	var nodes []core.LocalNode
	for _, n := range found {
		if !g.isDenied(n.Peer) {
			nodes = append(nodes, core.LocalNode(n))
		}
	}
	return nodes, err
}

// isDenied reports whether no member admits a peer, because all have the validators with which this node denies it.
func (g *Group) isDenied(peer id.PeerID) bool {
	return !g.cfg.ValidatorsMayDiffer && slices.ContainsFunc(g.Rejections(), func(r bond.PeerRejection) bool {
		return r.Peer == peer && r.Code == link.CodeGroupNotAllowed && !r.Remote
	})
}

// RefusedMember describes a member whose release has no protocol version in common with this node, or returns an empty
// string. It is safe for concurrent use.
func (g *Group) RefusedMember() string {
	s := g.State()
	mismatches, _ := g.svc.missingPeers()
	for _, x := range mismatches {
		isMember := slices.ContainsFunc(s.Members, func(m core.Member) bool { return m.Peer == x.Peer })
		upgraded := slices.ContainsFunc(s.Bonds, func(b BondInfo) bool { return b.Peer == x.Peer })
		if x.Release != "" && isMember && !upgraded {
			return g.svc.node.Names.Describe(x.Peer)
		}
	}
	return ""
}

// MembersSupport reports whether all other members have a bond, and the peers of all bonds support a protocol version. It is safe for
// concurrent use.
func (g *Group) MembersSupport(version uint8) bool {
	s := g.State()
	isOlder := func(b BondInfo) bool { return b.Version < version }
	isUnknown := func(m core.Member) bool {
		return m.Peer != g.cfg.Engine.Self && !slices.ContainsFunc(s.Bonds, func(b BondInfo) bool { return b.Peer == m.Peer })
	}
	return s.Online && !slices.ContainsFunc(s.Bonds, isOlder) && !slices.ContainsFunc(s.Members, isUnknown)
}

// discardObsolete drops the queued messages if the status, which may be nil, starts a new term. Entries and calls are
// sent again in that term, and on a slow link their old copies would delay them by minutes.
func (l *loop) discardObsolete(s *core.Status) {
	if s == nil || s.HistoryID != l.State().HistoryID || s.Term == l.State().Term {
		return
	}
	for _, b := range l.bonds {
		b.Discard()
	}
}

// Transferring reports whether calls may be waiting for a slow link to a voter, on which the group's data advances. It is
// safe for concurrent use.
func (s *State) Transferring() bool {
	for _, m := range s.Members {
		if m.Voter && slices.ContainsFunc(s.Bonds, func(b BondInfo) bool { return b.Peer == m.Peer && b.bond.Transferring() }) {
			return true
		}
	}
	return false
}

// latency returns the time that a wait allows for each round trip to a peer.
func (s *Service) latency(peer id.PeerID) time.Duration {
	rtt, _ := s.node.Host.RTT(peer)
	return timeouts.Latency(rtt)
}

// changeTimeout extends a fixed time by the round trips and the writes for a change of the leader or the members.
func (g *Group) changeTimeout(fixed, sync time.Duration) time.Duration {
	var highest time.Duration
	for _, b := range g.State().Bonds {
		highest = max(highest, g.svc.latency(b.Peer))
	}
	return fixed + timeouts.GroupChange.ForDisk(highest, sync)
}

// The mesh reports events to a Group through the following methods.
var _ bond.Sink = (*Group)(nil)

// Up implements bond.Sink.
func (g *Group) Up(b *bond.Bond) { g.postPeerEvent(peerEvent{kind: peerUp, bond: b}) }

// Down implements bond.Sink.
func (g *Group) Down(b *bond.Bond, closed bool) {
	g.postPeerEvent(peerEvent{kind: peerDown, bond: b, closed: closed})
}

func (g *Group) postPeerEvent(ev peerEvent) {
	g.post(func(b *batch) { b.peers = append(b.peers, ev) })
}

// ProcessExited implements bond.Sink.
func (g *Group) ProcessExited(peer id.PeerID, incarnation transport.Incarnation) {
	g.postPeerEvent(peerEvent{kind: peerExited, process: incarnationID{peer, incarnation}})
}

// Receive implements bond.Sink. It blocks while the mailbox holds too many bytes from the peer. That stops the reader
// of the link and applies backpressure to all groups shared with that peer, but not to other peers.
func (g *Group) Receive(b *bond.Bond, msgs []wire.Message, size int) {
	if len(msgs) == 1 && g.handleHeartbeat(b, msgs[0]) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	// a direct response may arrive with other messages; the engine ignores it
	for i := 0; i < len(msgs) && len(g.direct.reads) > 0; i++ {
		if x, ok := msgs[i].(*wire.Raft); ok {
			g.direct.handleResponseLocked(b, x)
		}
	}
	if g.mailbox.receive(b, msgs, size) {
		g.roles.startLoopLocked()
	}
}

// Listed implements bond.Sink.
func (g *Group) Listed(peers []id.PeerID) {
	g.post(func(b *batch) { b.listed, b.relist = peers, true })
}

// Rejected implements bond.Sink.
func (g *Group) Rejected(peer id.PeerID, r bond.Rejection) {
	g.metrics.countRejection(r.Code.Label())
	g.Events.emit(Event{Kind: PeerRefused, Peer: peer, Reason: r.String()})
	g.log.Warn("no bond", "peer", peer, "reason", r.String())
}

// OwnTicketChecked implements bond.Sink.
func (g *Group) OwnTicketChecked(rejection string) {
	g.state.update(func(s *State) {
		s.TicketRejection = rejection
		g.metrics.ownTicketRejected.Set(oneIf(rejection != ""))
	})
	if rejection == "" {
		g.log.Info("the group's validators accept this node's own ticket")
		return
	}
	g.log.Warn("the group's validators reject this node's ticket: no member will bond with it", "reason", rejection)
}
