package host

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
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
func (l *loop) obstacles() core.Survey {
	// Query discovery first: once it reports that it is done, the catalog lists all members that it has found.
	pending := l.svc.node.Agent.FirstRoundPending()
	local, unknown := l.localProcesses()
	known, unreachable, explained := l.knownObstacles(local)
	s := l.rollCall(explained)
	absent := l.absentObstacles(unreachable, slices.Concat(known, s.Obstacles))
	s.Obstacles = slices.Concat(known, absent, unknown, s.Obstacles)
	if pending != "" {
		s.Obstacles = append(s.Obstacles, core.Obstacle{Text: "discovery is waiting for " + pending, Kind: bootstrap.Discovery})
	}
	return s
}

// mayBootstrapSoon reports whether the member needs the evidence that costs requests. An observer, or a member that lacks a quorum
// and has no proposer to vote for, may wait for a long time whatever the responses are.
func (l *loop) mayBootstrapSoon() bool {
	waitsAlone := len(l.bonds) == 0 && l.cfg.Engine.Expect > 1 && l.State().Code == status.CodeTooFewMembers
	return !l.observes && !waitsAlone
}

// localProcesses returns the processes on this host that may have the group, or an obstacle if they are unknown. The catalog purges
// a suspended process, but the registry lists it until it exits.
func (l *loop) localProcesses() ([]core.LocalNode, []core.Obstacle) {
	if !l.mayBootstrapSoon() {
		return nil, nil
	}
	local, err := l.localMembers(l.openedAt)
	switch {
	case errors.Is(err, core.ErrLocalMembersPending):
		return nil, []core.Obstacle{{Kind: bootstrap.Discovery, Text: "discovery is waiting for the same-host registry"}}
	case err != nil:
		return local, []core.Obstacle{{Kind: bootstrap.Holder, Text: "another process on this host may have the group: " + err.Error()}}
	}
	return local, nil
}

// knownObstacles returns the obstacles that need no request, the unreachable members, and the peers that the roll call need not ask.
// local is the result of localProcesses.
func (l *loop) knownObstacles(local []core.LocalNode) (_ []core.Obstacle, unreachable []discovery.PeerInfo, explained map[id.PeerID]bool) {
	var rejected, silent []core.Obstacle
	explained = make(map[id.PeerID]bool)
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
	for _, x := range mismatches {
		explained[x.Peer] = true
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
			"peer %s of this network is rejected: another network secret; all nodes need the same MOSAIK_SECRET, or none", peer)
	}
	for _, c := range unanswered {
		if c.Refusal() != "" && !explained[c.Addr.ID] {
			explained[c.Addr.ID] = !c.Addr.ID.IsZero()
			c.Address = cmp.Or(c.Address, disc.Describe(c.Addr.ID))
			add(bootstrap.RejectedPeer, c.ProblemCode(), "%s", c.Problem())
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
			explained[p.ID()] = true
			add(bootstrap.RejectedMember, "", "no bond to %s: %s; it may run the group with the previous validators, "+
				"and needs a ticket that the new validators accept", disc.Describe(p.ID()), r)
		case r != nil && r.Permanent():
			explained[p.ID()] = true
			kind := bootstrap.RejectedMember
			if r.Code == link.CodeGroupNotAllowed {
				kind = bootstrap.RejectedTicket
			}
			add(kind, reason.FromLink(r.Code), "no bond to %s: %s; %s", disc.Describe(p.ID()), r, remedy(r.Code))
		case slices.ContainsFunc(local, func(n core.LocalNode) bool { return n.Peer == p.ID() }):
			// The wait for this process does not end with its peer entry; see below.
		case l.svc.node.Host.Connected(p.ID()):
			explained[p.ID()] = true
			silent = append(silent, l.holder(p.ID()))
		default:
			unreachable = append(unreachable, p)
		}
	})
	for _, n := range local {
		isRejected := func(r bond.PeerRejection) bool { return r.Peer == n.Peer && r.Permanent() }
		if l.bonds[n.Peer] != nil || slices.ContainsFunc(l.Rejections(), isRejected) {
			continue
		}
		explained[n.Peer] = true
		if err := l.svc.node.Agent.NotDialed(n.Peer); err != nil {
			add(bootstrap.Holder, status.CodeSecretMismatch, "member %s runs on this host as process %d, but %v", disc.Describe(n.Peer), n.PID, err)
		} else {
			add(bootstrap.Holder, "", "member %s cannot be reached, but its process %d is running on this host; resume or terminate it",
				disc.Describe(n.Peer), n.PID)
		}
	}
	return slices.Concat(rejected, silent), unreachable, explained
}

// holder returns the obstacle for a connected peer that has the group.
func (l *loop) holder(peer id.PeerID) core.Obstacle {
	return core.Obstacle{Kind: bootstrap.Holder, Text: "peer " + l.Names().Describe(peer) +
		" has the group, but has not connected to this member for it; if the group is only in its store, open it there"}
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
