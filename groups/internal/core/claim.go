package core

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// claimTimeout is the silence after which a peer no longer delays a claim.
const claimTimeout = 2 * time.Second

// claim excludes concurrent ballots among connected members that could form two disjoint quorums. By default, each member is a quorum.
//
// A member announces its claim in a hello, and starts its ballot once all peers have acknowledged that hello without announcing a
// claim or a history. Of two members with claims, at least one therefore sees the other's. The member of higher rank withdraws.
// Unlike a vote, a claim binds no peer, so a member that fails delays the others only until claimTimeout. With
// Config.NeedsRollCall it delays them until its bond breaks, because it may be claiming on the other side of a partition.
type claim struct {
	version uint64 // the hello that announced the claim; zero if there is none
	since   time.Duration
}

// acquireClaim announces a claim if necessary, and reports whether this member may start a ballot.
func (b *bootstrapper) acquireClaim() bool {
	// Fewer members than two quorums cannot bootstrap two histories.
	uncontested := b.r.joiner.unjoinedVoters() < 2*genesis.Quorum(b.expected())
	if b.cfg.NeedsRollCall { // an observer may have become a voter since its last hello
		uncontested = len(b.bonded()) == 0
	}
	if uncontested || b.cfg.Bugs.SkipClaims {
		return true
	}
	expired := func(peerID id.PeerID, since time.Duration) bool {
		return !b.cfg.NeedsRollCall && b.responseOverdue(peerID, since, claimTimeout)
	}
	granted := true
	for _, peerID := range b.bonded() {
		p := b.peers[peerID]
		if !p.introduced() || (p.hello.Preference == member.Observer && !b.cfg.NeedsRollCall) {
			continue
		}
		claims := p.announces(wire.ClaimsBootstrap)
		// If both members kept their claims, each would wait for the other. A silent peer may have failed, so its claim expires.
		if claims && b.r.joiner.ranksBefore(peerID) && !expired(peerID, p.lastSeen) {
			b.withdrawClaim()
			return false
		}
		mayCompete := claims || p.ackedVersion < b.claim.version // a claim of the peer may be in flight until it acknowledges this one
		if mayCompete && !expired(peerID, max(p.lastSeen, b.claim.since)) {
			granted = false
		}
	}
	if b.claim.version == 0 {
		b.claim = claim{version: b.r.hellos.version + 1, since: b.now}
		b.r.hellos.announce()
		return false
	}
	return granted
}

// withdrawClaim lets other members bootstrap. It abandons the ballot that the claim has covered.
func (b *bootstrapper) withdrawClaim() {
	if b.claim.version != 0 {
		b.claim, b.campaign = claim{}, nil
		b.r.hellos.announce()
	}
}
