package host

import (
	"iter"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// directory shows the catalog of the network to the mesh.
type directory struct{ *discovery.Discovery }

var _ bond.Directory = directory{}

// Members implements bond.Directory.
func (d directory) Members(group id.ID) iter.Seq[discovery.PeerInfo] {
	return d.Catalog().InGroup(group)
}

// Local implements bond.Directory.
func (d directory) Local() discovery.PeerInfo { return d.Catalog().Local() }

// seekVoters has discovery look for the voters that have their log on disk. Such a voter comes back as itself, also
// after a goodbye, and until then the others may need it for a majority.
func (l *loop) seekVoters(s *core.Status) {
	if len(s.Members) == 0 {
		return // an unjoined member does not know them
	}
	var voters []id.PeerID
	for _, m := range s.Members {
		if m.Voter && m.Durable && m.Peer != l.svc.node.ID() {
			voters = append(voters, m.Peer)
		}
	}
	if !slices.Equal(voters, l.sought) {
		l.sought = voters
		l.svc.node.Agent.SetExpectedMembers(l.cfg.ID, voters)
	}
}

// The transport reports that a peer's process has ended, the engine wants to know which members ended with it. What
// joins the two are the hellos: each came over a connection to one incarnation of the peer, which lived in one process,
// and names the nonce of the engine that said it. Hellos that are still on their way when the process ends are followed
// up likewise.

// lifeOf is one incarnation of a peer.
type lifeOf struct {
	peer        id.PeerID
	incarnation transport.Incarnation
}

// peerLife is the latest incarnation of a peer that was heard of.
type peerLife struct {
	incarnation transport.Incarnation
	nonces      []uint64 // of its engines, one for each time that it joined the group
	over        bool
}

const (
	livesMost  = 1024 // peers of which that is remembered, beyond those that there is a bond to
	noncesMost = 16
)

// life returns what is known of an incarnation of a peer, nil if a later one is known.
func (l *loop) life(of lifeOf) *peerLife {
	x := l.lives[of.peer]
	if x != nil && x.incarnation >= of.incarnation {
		if x.incarnation > of.incarnation {
			return nil
		}
		return x
	}
	if len(l.lives) >= livesMost {
		maps.DeleteFunc(l.lives, func(p id.PeerID, _ *peerLife) bool { return l.bonds[p] == nil })
	}
	x = &peerLife{incarnation: of.incarnation}
	l.lives[of.peer] = x
	return x
}

// heard notes which engine a peer runs.
func (l *loop) heard(of lifeOf, nonce uint64) {
	x := l.life(of)
	if x == nil || slices.Contains(x.nonces, nonce) {
		return
	}
	if len(x.nonces) >= noncesMost {
		x.nonces = x.nonces[1:]
	}
	x.nonces = append(x.nonces, nonce)
	if x.over {
		l.engine.ProcessExited(l.svc.now(), nonce)
	}
}

// processEnded tells the engine which members have ended with a peer's process.
func (l *loop) processEnded(of lifeOf) {
	x := l.life(of)
	if x == nil || x.over {
		return
	}
	x.over = true
	for _, nonce := range x.nonces {
		l.engine.ProcessExited(l.svc.now(), nonce)
	}
}

// Group is a bond.Sink: the mesh reports through these methods.
var _ bond.Sink = (*Group)(nil)

// Up reports a bond that is ready to carry messages.
func (g *Group) Up(b *bond.Bond) { g.happened(peerEvent{kind: peerUp, bond: b}) }

// Down reports the end of a bond.
func (g *Group) Down(b *bond.Bond, closed bool) {
	g.happened(peerEvent{kind: peerDown, bond: b, closed: closed})
}

func (g *Group) happened(ev peerEvent) {
	g.post(func(b *batch) { b.peers = append(b.peers, ev) })
}

// Ended reports the end of a peer's process.
func (g *Group) Ended(peer id.PeerID, life transport.Incarnation) {
	g.happened(peerEvent{kind: peerEnded, ended: lifeOf{peer, life}})
}

// Receive hands in messages that came over a bond, size bytes in all. When too much from that peer is unread it waits:
// the reader of the link stops reading, which slows down that peer for all groups it shares with this node, and no
// other one.
func (g *Group) Receive(b *bond.Bond, msgs []wire.Message, size int) {
	if len(msgs) == 1 && g.beat(b, msgs[0]) {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := 0; i < len(msgs) && len(g.direct.reads) > 0; i++ { // the answer may come with other messages; the engine ignores it
		if x, is := msgs[i].(*wire.Raft); is {
			g.answeredLocked(b, x)
		}
	}
	if g.mail.receive(b, msgs, size) {
		g.kickLocked()
	}
}

// Listed reports which peers the catalog lists as members.
func (g *Group) Listed(peers []id.PeerID) {
	g.post(func(b *batch) { b.listed, b.relist = peers, true })
}

// Refused reports that a bond could not be made, or had to be given up.
func (g *Group) Refused(peer id.PeerID, r bond.Refusal) {
	g.meter.refused(r.Code.Label())
	g.events.emit(Event{Kind: PeerRefused, Peer: peer, Reason: r.String()})
	g.log.Warn("no bond", "peer", peer, "reason", r.String())
}

// Judged implements bond.Sink.
func (g *Group) Judged(refusal string) {
	g.state.change(func(s *State) {
		s.Refused = refusal
		g.meter.unwelcome.Set(oneIf(refusal != ""))
	})
	if refusal == "" {
		g.log.Info("the group's validators accept this node's own ticket")
		return
	}
	g.log.Warn("the group's validators reject this node's ticket: no member will bond with it", "reason", refusal)
}
