package bond

import (
	"fmt"
	"time"
	"unique"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/handshake"
	"github.com/mosaik-go/mosaik/internal/link"
)

// The handshake of a bond is symmetric. Each side sends a hello with a fresh nonce. When it has the peer's hello, it
// proves that it knows the key with a MAC over both nonces and both peer IDs, which the transport has authenticated. A
// side considers the bond established once it has verified the peer's proof. By then it has sent its own proof, ahead
// of all data.
//
//	A                                    B
//	hello(group, channel, nonceA)   ->
//	                                <-   hello(group, channel, nonceB), proof(mac(B, A, nonceB, nonceA))
//	proof(mac(A, B, nonceA, nonceB)) ->
//
// Either side or both sides may start. A nonce does not change until the handshake succeeds or fails, so crossing
// hellos need no extra round trip. A proof includes the nonce that it responds to, and is ignored if that nonce is
// outdated.

// startHandshakesLocked starts a handshake for each group that the peer lists and that has no bond to it, unless the
// bond is in backoff.
func (m *Mesh) greetLocked(x *mux, now time.Time) {
	for _, l := range m.locals {
		if _, listed := l.listed.of(x.Peer); listed && m.wantsLocked(l, x.Peer, now) {
			m.helloLocked(l, x)
		}
	}
}

// sendHelloLocked starts a handshake from this side.
func (m *Mesh) helloLocked(l *local, x *mux) *Bond {
	b := &Bond{
		mesh:  m,
		local: l,
		mux:   x,
		nonce: handshake.NewNonce(),
		in:    x.channelLocked(l.Group),
		since: time.Now(),
	}
	x.setLocked(l.Group, b)
	x.Control((&helloFrame{group: l.Group, channel: b.in, nonce: b.nonce}).append)
	return b
}

// onHello handles a peer's hello.
func (m *Mesh) onHello(x *mux, f helloFrame) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if x.gone {
		return
	}
	l := m.locals[f.group]
	if l == nil {
		x.Control((&closeFrame{group: f.group, code: link.CodeGroupNotFound}).append)
		return
	}
	switch e, listed := l.listed.of(x.Peer); {
	case l.admission == nil:
		m.answerLocked(l, x, f)
	case !listed:
		m.refuseLocked(l, x, link.CodeUnknownPeer, "the peer's entry does not list the group yet")
	default:
		x.waiting[l.Group] = f
		m.admitPeerLocked(l, e, time.Now())
	}
}

// sendProofLocked responds to the hello of a peer whose tickets are accepted.
func (m *Mesh) answerLocked(l *local, x *mux, f helloFrame) {
	b := x.bonds[l.Group]
	if b != nil && b.isUp.Load() {
		// The stream is ordered, so a new hello follows all frames of the old bond: the peer has restarted the bond.
		m.downLocked(b, true, "the peer restarted the handshake")
		b = nil
	}
	if b == nil {
		b = m.helloLocked(l, x)
	}
	b.greeted = true
	b.peerNonce = f.nonce
	b.out = f.channel
	mac, beside := prove(m.env.Network, l, m.self, x.Peer, b.nonce, b.peerNonce)
	if x.level.Load() == 0 && beside != (handshake.Proof{}) {
		mac, beside = beside, handshake.Proof{} // a level 0 peer accepts only one proof and has the old secret
	}
	x.Control((&proofFrame{channel: f.channel, answers: b.peerNonce, mac: mac, commands: l.Commands, beside: beside}).append)
}

// onProof handles a peer's proof.
func (m *Mesh) onProof(x *mux, f proofFrame) {
	m.mu.Lock()
	defer m.mu.Unlock()
	b := x.bondAt(f.channel)
	if x.gone || b == nil || !b.greeted || b.isUp.Load() || f.answers != b.nonce {
		return // outdated proof
	}
	l := b.local
	if !verify(&f, m.env.Network, l, x.Peer, m.self, b.peerNonce, b.nonce) {
		m.refuseLocked(l, x, link.CodeGroupInvalidProof, "the peer does not know the group key")
		return
	}
	if err := l.fits(f.commands); err != nil {
		m.refuseLocked(l, x, link.CodeGroupSchemaMismatch, err.Error())
		return
	}
	b.theirs = f.commands
	b.theirs.Type = unique.Make(b.theirs.Type).Value() // most members have the same type
	b.level = int(x.level.Load())
	delete(l.refused, x.Peer)
	b.since = time.Now()
	b.isUp.Store(true)
	l.Sink.Up(b)
}

// checkCommands returns an error if another member's commands cannot share a log with this member's commands.
func (l *Local) fits(theirs Commands) error {
	switch {
	case theirs == l.Commands:
		return nil
	case l.Fit != nil:
		return l.Fit(theirs)
	default:
		return fmt.Errorf("commands are %q with schema %s here and %q with schema %s there",
			l.Codec, l.Fingerprint.Short(), theirs.Codec, theirs.Fingerprint.Short())
	}
}

// rejectLocked closes the bond or handshake, if any, notifies the peer and records the rejection.
func (m *Mesh) refuseLocked(l *local, x *mux, code link.Code, reason string) {
	reason = describe(reason)
	x.Control((&closeFrame{group: l.Group, code: code, reason: reason}).append)
	if b := x.bonds[l.Group]; b != nil {
		m.downLocked(b, true, reason)
	}
	m.holdAgainstLocked(l, x.Peer, Refusal{Code: code, Reason: reason})
}

// onClose handles a frame with which the peer rejects or closes a bond.
func (m *Mesh) onClose(x *mux, f closeFrame) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.locals[f.group]
	if x.gone || l == nil {
		return
	}
	delete(x.waiting, f.group)
	r := Refusal{Code: f.code, Reason: f.reason, Remote: true}
	if b := x.bonds[f.group]; b != nil {
		m.downLocked(b, true, r.String())
	}
	m.holdAgainstLocked(l, x.Peer, r)
}

// recordRejectionLocked records a rejection and reports it to the sink unless it is a repetition.
func (m *Mesh) holdAgainstLocked(l *local, who id.PeerID, r Refusal) {
	m.quiet = false
	now := time.Now()
	if old := l.refused[who]; old != nil && old.Code == link.CodeGroupFailed && r.Code == link.CodeGroupNotFound {
		r = old.Refusal // keep the more specific cause
	}
	held := remember(l.refused[who], who, r, now)
	l.refused[who] = held
	if held.report(now) {
		l.Sink.Refused(who, r)
	}
}

// expireHandshakesLocked rejects the handshakes that have timed out.
func (m *Mesh) timeoutsLocked(x *mux, now time.Time) {
	for _, b := range x.bonds {
		if !b.isUp.Load() && now.Sub(b.since) > handshakeTimeout {
			m.refuseLocked(b.local, x, link.CodeGroupTimeout, "the handshake timed out")
		}
	}
}
