package host

import (
	"context"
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

// Before a bootstrap, a member holds a roll call: it asks its seeds and its connected peers which groups they have, because the
// catalog lags, and omits the groups that are only in a store. It asks only after it has opened the group, so of two listed hosts
// that open a group, at least one sees the other. That host waits for a bond, and the engines then agree on one history; see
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
	// maxAsked is the size of a catalog up to which a member also connects to the peers in order to ask them.
	maxAsked = 16
	// lateRoutesTimeout is how long a node counts as recently started. It covers a delay of its routes plus the longest backoff
	// between two dials.
	lateRoutesTimeout = 45 * time.Second
)

// rollCall holds the latest responses of the peers. All groups of a node share it.
type rollCall struct {
	mu       sync.Mutex
	latest   map[question]rollCallResponse
	inFlight map[question]time.Duration // by the time of the request
}

// question identifies a request of the roll call.
type question struct {
	peer        id.PeerID
	namesakesOf id.ID // zero for all groups of the peer
}

// rollCallResponse is the result of one request.
type rollCallResponse struct {
	asked, ended time.Duration
	failed       bool
	groups       []id.ID // sorted
}

// has reports whether the peer has a group.
func (r *rollCallResponse) has(group id.ID) bool {
	_, found := slices.BinarySearchFunc(r.groups, group, id.ID.Compare)
	return found
}

// ask returns the latest response to a question if it is recent enough for this member, and otherwise only the time of the request
// in progress. It calls request in the background if the next request is due.
func (l *loop) ask(q question, request func(context.Context, id.PeerID) ([]id.ID, error)) (r rollCallResponse, ok bool) {
	s := l.svc
	c, now := &s.rollCall, s.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	r = c.latest[q]
	ok = r.asked > max(l.openedAt, l.bondLostAt)
	if due := !ok || now-r.ended >= rollCallInterval; due && c.inFlight[q] == 0 {
		c.inFlight[q] = now
		s.background(func() {
			groups, err := request(s.ctx, q.peer)
			if err != nil {
				s.log.Debug("a peer has not reported its groups", "peer", q.peer, "err", err)
			}
			slices.SortFunc(groups, id.ID.Compare)
			c.mu.Lock()
			defer c.mu.Unlock()
			maps.DeleteFunc(c.latest, func(_ question, r rollCallResponse) bool { return now-r.ended > rollCallRetention })
			c.latest[q] = rollCallResponse{asked: now, ended: s.now(), failed: err != nil, groups: groups}
			delete(c.inFlight, q)
		})
	}
	// A failure does not expire, because the next request may take long to time out.
	if ok && (r.failed || now-r.ended < rollCallTTL) {
		return r, true
	}
	return rollCallResponse{asked: c.inFlight[q]}, false
}

// HeldGroups returns the groups that the node has open or in a store, with which it responds to a roll call.
func (s *Service) HeldGroups() ([]id.ID, error) {
	// A stored group that opens meanwhile must be in one of the two lists, so the open groups are read last.
	stored, err := s.listStored(s.allGroups(), false, true)
	s.mu.Lock()
	held := slices.Collect(maps.Keys(s.groups))
	s.mu.Unlock()
	isUnused := s.node.UnusedCollections() // the copy of a deleted collection must not block its successor
	for _, g := range stored {
		if !isUnused(g.ID, s.node.ID()) {
			held = append(held, g.ID)
		}
	}
	return held, err
}

// setUnused records whether the store's copy of the group is no evidence in a roll call. Otherwise a release that adds a group, and
// is rolled back before the group starts, would block the next attempt.
func (l *loop) setUnused(unused bool) {
	if n := l.store.currentNote(); n.Unused != unused {
		n.Unused = unused
		l.store.writeNoteAsync(n)
	}
}

// rollCall returns the result of the roll call so far. It omits the explained peers, which have an obstacle already.
func (l *loop) rollCall(explained map[id.PeerID]bool) core.Survey {
	node, engine, seeds := l.svc.node, &l.cfg.Engine, l.svc.seeds()
	if engine.NeedsRollCall && !l.observes && seeds.Incomplete != "" {
		text := "this member only joins, because it has no number of members and " + seeds.Incomplete + "; " + bootstrap.NoListAdvice
		return core.Survey{Obstacles: []core.Obstacle{{Kind: bootstrap.NoList, Code: status.CodeMembersUnknown, Text: text}}}
	}
	asks := l.mayBootstrapSoon()
	s := core.Survey{Recent: l.svc.now() < lateRoutesTimeout, Complete: asks}
	var pending id.PeerID
	// lacks reports whether a peer has responded that it lacks the group. silent is set if it cannot be asked. A peer that is not
	// connected gets the time toConnect.
	lacks := func(peer id.PeerID, toConnect time.Duration) (lacks, silent bool) {
		switch r, ok := l.ask(question{peer: peer}, node.GroupsHeldBy); {
		case !ok && (node.Host.Connected(peer) || l.svc.now() < r.asked+toConnect):
			pending = peer
		case !ok || r.failed:
			silent = true
		case r.has(l.cfg.ID) && !l.isDenied(peer):
			s.Obstacles = append(s.Obstacles, l.holder(peer))
			l.rememberHolder(peer)
		default:
			l.absent.forget(peer)
			return true, false
		}
		s.Complete = false
		return false, silent
	}
	// A single member waits for all seeds, so it must not count those that have responded once, and have exited since.
	countsLostSeeds := engine.NeedsRollCall || (engine.SpansHosts && engine.Expect > 1)
	toConnect := rollCallInterval
	if engine.Created { // silent seeds never block it
		toConnect = 0
	}
	for _, seed := range seeds.Hosts {
		silent := seed.Silent || seed.ID.IsZero()
		if l.bonds[seed.ID] != nil || explained[seed.ID] {
			continue
		}
		if asks && countsLostSeeds && !seed.ID.IsZero() {
			var lacking bool
			lacking, silent = lacks(seed.ID, toConnect)
			explained[seed.ID] = true
			s.Lacking += int(oneIf(lacking))
		}
		if silent {
			s.Obstacles = append(s.Obstacles, core.Obstacle{Kind: bootstrap.SilentSeed, Text: l.svc.describeSilent(seed)})
		}
	}
	if !asks {
		return s
	}
	catalog := node.Disc.Catalog()
	for p := range catalog.Peers() {
		switch peer := p.ID(); {
		case l.bonds[peer] != nil || explained[peer]:
		case node.Host.Connected(peer) || catalog.Len() <= len(l.bonds)+maxAsked:
			lacks(peer, 0)
		default:
			s.Complete = false
		}
	}
	l.askForNamesakes(&s)
	if !pending.IsZero() {
		s.Obstacles = append(s.Obstacles, l.pendingResponse(pending))
	}
	return s
}

// pendingResponse returns the obstacle for a request that is in progress.
func (l *loop) pendingResponse(peer id.PeerID) core.Obstacle {
	return core.Obstacle{Kind: bootstrap.Discovery, Text: "discovery is waiting for the groups of " + l.Names().Describe(peer)}
}

// describeSilent returns the text of the obstacle for a silent seed.
func (s *Service) describeSilent(seed agent.Seed) string {
	_, unanswered := s.missingPeers()
	for _, c := range unanswered {
		if c.Address == seed.Name && s.node.Agent.IsDNSError(c.Err) {
			return c.Problem()
		}
	}
	return "bootstrap peer " + seed.Name + " has not responded; start it, or remove it from the list"
}
