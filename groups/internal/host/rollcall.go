package host

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/policy/bootstrap"
	"github.com/mosaik-go/mosaik/status"
)

// A member that may have peers on other hosts, and has no number of members, needs a roll call before a bootstrap: it asks each
// host in its list of peers which groups that host has. It asks only after it has opened the group, so of two listed hosts that
// open a group, at least one sees the other. That host waits for a bond, and the engines then agree on one history; see
// core.Config.NeedsRollCall. If a bond breaks, the peer may have bootstrapped the group, so the roll call starts again.

const (
	// rollCallInterval is the time from a response until the next request, while a member is waiting.
	rollCallInterval = time.Second
	// rollCallTTL is how long a response counts. A peer with a number of members or another list may bootstrap the group
	// without asking this node, so a bootstrap that is due much later must not rely on an old response.
	rollCallTTL = 3 * time.Second
	// rollCallRetention is how long the response of a peer is kept after no member asks it any more. It exceeds the
	// timeout of a request.
	rollCallRetention = time.Minute
)

// rollCall holds the latest responses of the listed peers. All groups of a node share it.
type rollCall struct {
	mu       sync.Mutex
	latest   map[string]rollCallResponse // by the name in the list
	inFlight map[string]bool
}

// rollCallResponse is the result of one request.
type rollCallResponse struct {
	peer         id.PeerID
	asked, ended time.Duration
	failed       bool
	groups       []id.ID // sorted
}

// has reports whether the peer has a group.
func (r *rollCallResponse) has(group id.ID) bool {
	_, found := slices.BinarySearchFunc(r.groups, group, id.ID.Compare)
	return found
}

// askListed returns the latest response of a listed peer, and reports whether it is recent and was requested after since. It sends
// the next request in the background if one is due.
func (s *Service) askListed(p agent.ListedPeer, since time.Duration) (r rollCallResponse, ok bool) {
	c, now := &s.rollCall, s.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	r = c.latest[p.Name]
	ok = r.peer == p.ID && r.asked > since
	if due := !ok || now-r.ended >= rollCallInterval; due && !c.inFlight[p.Name] {
		c.inFlight[p.Name] = true
		s.background(func() {
			groups, err := s.node.GroupsHeldBy(s.ctx, p.ID)
			if err != nil {
				s.log.Debug("a listed peer has not reported its groups", "peer", p.Name, "err", err)
			}
			slices.SortFunc(groups, id.ID.Compare)
			c.mu.Lock()
			defer c.mu.Unlock()
			maps.DeleteFunc(c.latest, func(_ string, r rollCallResponse) bool { return now-r.ended > rollCallRetention })
			c.latest[p.Name] = rollCallResponse{peer: p.ID, asked: now, ended: s.now(), failed: err != nil, groups: groups}
			delete(c.inFlight, p.Name)
		})
	}
	// A failure does not expire, because the next request may take long to time out.
	return r, ok && (r.failed || now-r.ended < rollCallTTL)
}

// HeldGroups returns the groups that the node has open or in a store, with which it responds to a roll call.
func (s *Service) HeldGroups() ([]id.ID, error) {
	// A stored group that opens meanwhile must be in one of the two lists, so the open groups are read last.
	stored, err := s.listStored(s.allGroups(), false)
	s.mu.Lock()
	held := slices.Collect(maps.Keys(s.groups))
	s.mu.Unlock()
	for _, g := range stored {
		held = append(held, g.ID)
	}
	return held, err
}

// rollCallObstacles returns the reasons why the roll call does not show that the group is new. It omits the peers that have
// never responded, which knownObstacles reports with the cause.
func (l *loop) rollCallObstacles() (list []core.Obstacle) {
	if !l.cfg.Engine.NeedsRollCall || l.observes {
		return nil
	}
	seeds := l.svc.seeds()
	if seeds.Incomplete != "" {
		text := "this member only joins, because it has no number of members and " + seeds.Incomplete + "; " + bootstrap.NoListAdvice
		return []core.Obstacle{{Kind: bootstrap.NoList, Code: status.CodeMembersUnknown, Text: text}}
	}
	add := func(kind bootstrap.Kind, text string) { list = append(list, core.Obstacle{Kind: kind, Text: text}) }
	var pending []core.Obstacle
	_, unanswered := l.svc.missingPeers()
	for _, p := range seeds.Listed {
		if hasNeverResponded(p, unanswered) {
			continue
		}
		if p.ID.IsZero() {
			add(bootstrap.SilentPeer, silentPeerText(p.Name))
			continue
		}
		switch r, ok := l.svc.askListed(p, max(l.openedAt, l.bondLostAt)); {
		case !ok:
			pending = []core.Obstacle{{Kind: bootstrap.Discovery, Text: "discovery is waiting for the groups of " + p.Name}}
		case r.failed:
			add(bootstrap.SilentPeer, silentPeerText(p.Name))
		case r.has(l.cfg.ID) && l.bonds[p.ID] == nil && !l.isDenied(p.ID):
			add(bootstrap.SilentMember, fmt.Sprintf("peer %s has the group but no bond to this member; "+
				`if the group is only in its store, open it there, or remove it with "mosaik store delete"`, p.Name))
		}
	}
	return append(abridge(list), pending...)
}
