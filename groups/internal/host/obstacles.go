package host

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
	"github.com/mosaik-go/mosaik/status"
)

// transientPeerTimeout is how long a rejected peer blocks bootstraps if it does not reconnect. Long-running nodes retry
// sooner, but a command such as "mosaik status" does not retry.
const transientPeerTimeout = 10 * time.Second

// isTransient reports whether a rejected peer was present only briefly.
func isTransient(x *agent.Mismatch) bool {
	return time.Since(x.Last) > transientPeerTimeout && x.Last.Sub(x.Since) < transientPeerTimeout
}

// obstacles returns the current reasons not to bootstrap the group, as the status shows them.
func (l *loop) obstacles() []core.Obstacle {
	// Query discovery first: once it reports that it is done, the catalog lists all members that it has found.
	pending := l.svc.node.Agent.FirstRoundPending()
	local, unknown := l.localProcesses()
	list := slices.Concat(l.svc.seedObstacles(), l.knownObstacles(local), unknown, l.rollCallObstacles())
	if pending != "" {
		list = append(list, core.Obstacle{Text: "discovery is waiting for " + pending, Kind: bootstrap.Discovery})
	}
	return list
}

// localProcesses returns the processes on this host that may have the group, or an obstacle if they are unknown. The catalog purges
// a suspended process, but the registry lists it until it exits.
func (l *loop) localProcesses() ([]core.LocalNode, []core.Obstacle) {
	// No silent member blocks an observer or a quorum of several members, so their waits need not poll the registry.
	if l.observes || genesis.Quorum(l.cfg.Engine.Expect) > 1 {
		return nil, nil
	}
	local, err := l.localMembers(l.openedAt)
	switch {
	case errors.Is(err, core.ErrLocalMembersPending):
		return nil, []core.Obstacle{{Kind: bootstrap.Discovery, Text: "discovery is waiting for the same-host registry"}}
	case err != nil:
		return local, []core.Obstacle{{Kind: bootstrap.SilentMember, Text: "another process on this host may have the group: " + err.Error()}}
	}
	return local, nil
}

// knownObstacles returns the obstacles that concern this node itself or a particular peer. local is the result of localProcesses.
func (l *loop) knownObstacles(local []core.LocalNode) []core.Obstacle {
	var rejected, silent []core.Obstacle
	add := func(kind bootstrap.Kind, code status.Code, format string, args ...any) {
		o := core.Obstacle{Text: fmt.Sprintf(format, args...), Code: code, Kind: kind}
		if kind.Rejected() {
			rejected = append(rejected, o)
		} else {
			silent = append(silent, o)
		}
	}
	if own := l.State().TicketRejection; own != "" {
		add(bootstrap.RejectedTicket, status.CodeNotAllowed,
			"the group's validators reject this node's ticket: %s; %s", own, remedy(link.CodeGroupNotAllowed))
	} else if l.svc.mesh.OwnTicketPending(l.cfg.ID) {
		add(bootstrap.RejectedMember, "", "the group's validators are checking this node's ticket")
	}
	if text := l.namesakeObstacle(); text != "" {
		add(bootstrap.Namesake, status.CodeNameReused, "%s", text)
	}
	if text := l.nameClashObstacle(); text != "" {
		add(bootstrap.RejectedMember, status.CodeNameReused, "%s", text)
	}
	disc := l.svc.node.Disc
	mismatches, unanswered := l.svc.missingPeers()
	address := make(map[id.PeerID]string) // as configured on this node
	for _, c := range unanswered {
		address[c.Addr.ID] = c.Address
	}
	rejectedPeers := make(map[id.PeerID]bool)
	for _, x := range mismatches {
		rejectedPeers[x.Peer] = true
		if isTransient(&x) {
			continue
		}
		peer := disc.Describe(x.Peer)
		if at := address[x.Peer]; at != "" {
			peer = names.Label(at, x.Peer.Short())
		}
		if x.Release != "" {
			add(bootstrap.RejectedPeer, status.CodeVersionMismatch, "peer %s of this network is rejected: %s", peer, x.Release)
			continue
		}
		add(bootstrap.RejectedPeer, status.CodeSecretMismatch,
			"peer %s of this network is rejected: another network secret; all nodes need the same secret, or none", peer)
	}
	for _, c := range unanswered {
		peer := c.Address
		if peer == "" {
			peer = disc.Describe(c.Addr.ID)
		}
		c.Address = peer
		switch {
		case rejectedPeers[c.Addr.ID]:
		case c.Refusal() != "":
			add(bootstrap.RejectedPeer, c.ProblemCode(), "%s", c.Problem())
		case l.svc.node.Agent.IsDNSError(c.Err):
			add(bootstrap.SilentPeer, "", "%s", c.Problem())
		default:
			add(bootstrap.SilentPeer, "", "%s", silentPeerText(peer))
		}
	}
	for _, p := range l.svc.peersWithUnknownGroups() {
		if l.cfg.Engine.Durable || !l.svc.node.Agent.ExitedLocally(p.Addr()) {
			add(bootstrap.SilentMember, "", "peer %s has more groups than its peer entry lists, and has not sent the complete list yet; "+
				"unless it responds, its peer entry expires at %s", disc.Describe(p.ID()), humanize.Timestamp(disc.ExpiresAt(p)))
		}
	}
	l.forEachUnbonded(func(p discovery.PeerInfo, r *bond.PeerRejection) {
		denied := r != nil && r.Code == link.CodeGroupNotAllowed && !r.Remote
		switch {
		case denied && !l.cfg.ValidatorsMayDiffer:
			// All members have the same validators, so this peer can neither join nor bootstrap a history.
		case !l.cfg.Engine.Durable && l.svc.node.Agent.ExitedLocally(p.Addr()):
			// The state of an in-memory member was lost with its process.
		case denied:
			add(bootstrap.RejectedMember, "", "no bond to %s: %s; it may run the group with the previous validators, "+
				"and needs a ticket that the new validators accept", disc.Describe(p.ID()), r)
		case r != nil && r.Permanent():
			kind := bootstrap.RejectedMember
			if r.Code == link.CodeGroupNotAllowed {
				kind = bootstrap.RejectedTicket
			}
			add(kind, reason.FromLink(r.Code), "no bond to %s: %s; %s", disc.Describe(p.ID()), r, remedy(r.Code))
		case slices.ContainsFunc(local, func(n core.LocalNode) bool { return n.Peer == p.ID() }):
			// The wait for this process does not end with its peer entry; see below.
		default:
			add(bootstrap.SilentMember, "", "member %s cannot be reached; unless it returns, its peer entry expires at %s",
				disc.Describe(p.ID()), humanize.Timestamp(disc.ExpiresAt(p)))
			silent[len(silent)-1].Peer = p.ID()
		}
	})
	for _, n := range local {
		isRejected := func(r bond.PeerRejection) bool { return r.Peer == n.Peer && r.Permanent() }
		if l.bonds[n.Peer] == nil && !slices.ContainsFunc(l.Rejections(), isRejected) {
			add(bootstrap.SilentMember, "", "member %s cannot be reached, but its process %d is running on this host; resume or terminate it",
				disc.Describe(n.Peer), n.PID)
			silent[len(silent)-1].Peer = n.Peer
		}
	}
	return abridge(append(rejected, slices.Compact(silent)...)) // one seed name may have several silent hosts
}

// abridge replaces the end of a long list of peers with one obstacle.
func abridge(all []core.Obstacle) []core.Obstacle {
	if len(all) <= maxListed+1 {
		return all
	}
	shown, more := all[:maxListed:maxListed], all[maxListed:]
	return append(shown, core.Obstacle{Text: fmt.Sprintf("and %d more peers", len(more)), Kind: commonKind(more)})
}

func silentPeerText(peer string) string {
	return "bootstrap peer " + peer + " has not responded; start it, or remove it from the list"
}

// hasNeverResponded reports whether a listed peer is among the unanswered contacts.
func hasNeverResponded(p agent.ListedPeer, unanswered []discovery.ContactStatus) bool {
	return slices.ContainsFunc(unanswered, func(c discovery.ContactStatus) bool {
		return c.Address == p.Name || (c.Address == "" && c.Addr.ID == p.ID)
	})
}

// commonKind returns the kind that stands for several obstacles, of which the rejections come first.
func commonKind(list []core.Obstacle) bootstrap.Kind {
	peer, member := bootstrap.SilentPeer, bootstrap.SilentMember
	if list[0].Kind.Rejected() {
		peer, member = bootstrap.RejectedPeer, bootstrap.RejectedMember
	}
	if slices.ContainsFunc(list, func(o core.Obstacle) bool { return !o.Kind.OfMember() }) {
		return peer
	}
	return member
}

// peersWithUnknownGroups returns the peers, including lost peers, that may be in any group.
func (s *Service) peersWithUnknownGroups() (peers []discovery.PeerInfo) {
	unknown, catalog := s.node.Agent.PeersWithUnknownGroups(), s.node.Disc.Catalog()
	if len(unknown) == 0 {
		return nil
	}
	peers = slices.AppendSeq(slices.Collect(catalog.Peers()), catalog.Lost())
	return slices.DeleteFunc(peers, func(p discovery.PeerInfo) bool { return !slices.Contains(unknown, p.ID()) })
}
