package routing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

const (
	// dialStagger is how long the router waits for one member before it also tries the next.
	dialStagger = 150 * time.Millisecond
	// StallTimeout is how long a member may take for calls that need a quorum, if it finishes none of them. It doubles with
	// each consecutive stall, up to maxStallDoublings times, so that slow calls can finish.
	StallTimeout      = time.Second
	maxStallDoublings = 3
	// returnDelay is how long the local replica must have been current before the client leaves a healthy member for it. A slow
	// replica catches up between bursts of writes.
	returnDelay = 30 * time.Second
	// verdictDelay is how long the router waits before it reports that members deny access or do not serve clients while
	// that may still change. A new ticket needs time to reach the members.
	verdictDelay = time.Second
)

var redialBackoff = backoff.Exponential(50*time.Millisecond, time.Second)

// candidate is a member to which the router has tried to open a session.
type candidate struct {
	route *Route // nil unless the session is open
	// cancel stops the attempt in progress, and is nil if there is none.
	cancel context.CancelFunc
	// err is why the latest attempt or session has failed, and failures counts the consecutive failures.
	err      error
	failures int
	retryAt  time.Time
}

// opened is the result of an attempt to open a session.
type opened struct {
	candidate *candidate
	session   *remote.Session
	err       error
}

// selector is the state of a running Router. Only its goroutine uses it.
type selector struct {
	*Router
	guard      *remote.Guard
	seed       maphash.Seed // spreads clients over the members that are equally near
	current    *Route
	local      *Route // nil unless the node has a replica
	candidates map[id.PeerID]*candidate
	results    chan opened
	attempts   sync.WaitGroup

	// searchingSince is when the current route became unhealthy, and zero while it is healthy.
	searchingSince time.Time
	dialedAt       time.Time
	// left is the member that the client has switched away from most recently.
	left       id.PeerID
	stalls     int
	everOnline bool

	// localLagging is whether the local replica was lagging at the latest choice, and returnAt is when its returnDelay ends.
	localLagging bool
	returnAt     time.Time

	// spares is View.Spares. sparesSince is when the client first needed them, and zero while it needs none.
	spares      []*Route
	sparesSince time.Time
}

// Run maintains the view until the lifetime of the client ends. It must be called once.
func (ro *Router) Run() {
	ro.Dialer.Prepare()
	disc := ro.Node.Disc
	r := &selector{
		Router: ro, guard: remote.NewGuard(disc, *ro.Access, ro.Node.Logger), seed: maphash.MakeSeed(),
		candidates: make(map[id.PeerID]*candidate), results: make(chan opened),
	}
	defer r.stop()
	var catalogChanged <-chan struct{} // nil unless the router is searching
	stopWatching := func() {}
	defer func() { stopWatching() }()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		now := time.Now()
		timer.Stop()
		r.choose(now)
		removed := r.updateSpares(now)
		isHealthy := r.current.fitness() >= healthy
		if isHealthy && r.sparesSince.IsZero() {
			stopWatching()
			r.endSearch()
			catalogChanged, stopWatching = nil, func() {}
			if now.Before(r.returnAt) {
				timer.Reset(r.returnAt.Sub(now))
			}
		} else {
			if catalogChanged == nil {
				catalogChanged, stopWatching = disc.Watch()
			}
			hasEnough := isHealthy && len(r.spares) == maxSpares
			if hasEnough || r.search(now) || !r.sparesSince.IsZero() { // the timer also detects that the spares have expired
				timer.Reset(dialStagger)
			}
			if isHealthy {
				r.searchingSince = time.Time{}
			}
		}
		r.publish(now)
		for _, spare := range removed {
			spare.retire() // after publish, because the calls on the route must find the new view
		}
		select {
		case o := <-r.results:
			r.finishAttempt(o)
		case <-r.wake:
		case <-catalogChanged:
		case <-timer.C:
		case <-r.Lifetime.Done():
			return
		}
	}
}

func (r *selector) stop() {
	r.switchTo(nil)
	r.endSearch()
	r.attempts.Wait()
	r.guard.Close()
}

// checkLocal looks for a local replica, and records when it stops lagging.
func (r *selector) checkLocal(now time.Time) {
	if r.local.fitness() == unusable {
		r.local = nil
		if h := r.LocalReplica(); h != nil {
			r.local = &Route{Local: h}
		}
	}
	lagging := r.local != nil && r.local.Health().Lagging()
	if lagging || r.localLagging {
		r.returnAt = now.Add(returnDelay)
	}
	r.localLagging = lagging
}

// choose switches to the member in the best state.
func (r *selector) choose(now time.Time) {
	r.checkLocal(now)
	best, bestFitness := r.current, r.current.fitness()
	consider := func(other *Route) {
		if f := other.fitness(); f > bestFitness {
			best, bestFitness = other, f
		}
	}
	if bestFitness < healthy || !now.Before(r.returnAt) {
		consider(r.local)
	}
	for _, c := range r.candidates {
		if c.route != nil && c.route.fitness() == unusable {
			c.route.Session.Close()
			c.fail(c.route.Health().Err, now)
		}
		consider(c.route)
	}
	if bestFitness == unusable {
		best = nil
	}
	// The other members may have another history, which would contradict the writes that this node has acknowledged.
	if r.local != nil && r.local.Health().InConflict {
		best = r.local
		if r.current != nil && r.current.Local == r.local.Local {
			best = r.current
		}
	}
	if best != r.current {
		r.switchTo(best)
	}
}

func (c *candidate) fail(err error, now time.Time) {
	c.failures++
	c.route, c.err, c.retryAt = nil, err, now.Add(redialBackoff.Delay(c.failures, rand.Float64()))
}

// switchTo makes the member of next the current member, and retires the previous route. next may be nil.
func (r *selector) switchTo(next *Route) {
	if old := r.current; old != nil {
		if h := old.Health(); h.Stalled && !h.Progressed {
			r.stalls = min(r.stalls+1, maxStallDoublings)
		} else if h.Progressed {
			r.stalls = 0
		}
		if old.Session != nil {
			r.left = old.Session.Peer()
		}
		defer old.retire()
	}
	r.current = nil
	if next != nil {
		r.current = &Route{Local: next.Local, Session: next.Session}
		r.current.Retired, r.current.retire = context.WithCancel(r.Lifetime)
	}
	r.publish(time.Now()) // the calls on the retired route must find the new view
}

// endSearch closes all sessions except the current one, and stops the attempts in progress.
func (r *selector) endSearch() {
	r.searchingSince = time.Time{}
	for peer, c := range r.candidates {
		switch {
		case c.cancel != nil:
			c.cancel()
		case c.route == nil:
		case r.current != nil && c.route.Session == r.current.Session:
			c.failures, c.err = 0, nil
			continue
		default:
			c.route.Session.Close()
		}
		delete(r.candidates, peer)
	}
}

// search tries the next member if that is due. It reports whether there are members to try.
func (r *selector) search(now time.Time) bool {
	if r.searchingSince.IsZero() {
		r.searchingSince = now
	}
	members := r.rankMembers()
	attempting := false
	var maxRTT time.Duration
	for peer, c := range r.candidates {
		if c.route == nil {
			rtt, _ := r.Node.Host.RTT(peer)
			maxRTT = max(maxRTT, rtt)
		}
		attempting = attempting || c.cancel != nil
		if c.route == nil && c.cancel == nil && !slices.Contains(members, peer) {
			delete(r.candidates, peer)
		}
	}
	r.openTime.Store(int64(timeouts.OpenSession.For(maxRTT)))
	if attempting && now.Sub(r.dialedAt) < dialStagger {
		return true
	}
	// Members that were not tried yet go first, so that failing members cannot hold them up.
	next := slices.IndexFunc(members, func(p id.PeerID) bool { return r.candidates[p] == nil })
	if next < 0 {
		next = slices.IndexFunc(members, func(p id.PeerID) bool {
			c := r.candidates[p]
			return c.route == nil && c.cancel == nil && !now.Before(c.retryAt)
		})
	}
	if next >= 0 {
		r.dialedAt = now
		r.startAttempt(members[next])
	}
	return len(members) > 0
}

// rankMembers returns the other nodes that have the collection, in the order in which to try them.
func (r *selector) rankMembers() []id.PeerID {
	type ranked struct {
		peer     id.PeerID
		distance int
		random   uint64
	}
	var all []ranked
	n := r.Node
	for p := range n.Disc.Catalog().InGroup(r.Access.Group) {
		if p.ID() != n.ID() {
			all = append(all, ranked{p.ID(), r.distance(p), maphash.Comparable(r.seed, p.ID())})
		}
	}
	slices.SortFunc(all, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(a.distance, b.distance), cmp.Compare(a.random, b.random))
	})
	peers := make([]id.PeerID, len(all))
	for i := range all {
		peers[i] = all[i].peer
	}
	return peers
}

// distance ranks a member. Round-trip times count as equal below 4 ms and within a power of two.
func (r *selector) distance(p discovery.PeerInfo) int {
	const unknownRTT, last = 16 * time.Millisecond, 100
	if _, lost := p.LostSince(); lost || p.ID() == r.left {
		return last
	}
	rtt, ok := r.Node.Host.RTT(p.ID())
	if !ok {
		rtt, ok = p.RTT()
		if !ok {
			rtt = unknownRTT
		}
	}
	return bits.Len64(uint64(rtt / (4 * time.Millisecond)))
}

func (r *selector) startAttempt(peer id.PeerID) {
	c := r.candidates[peer]
	if c == nil {
		c = new(candidate)
		r.candidates[peer] = c
	}
	ctx, cancel := context.WithCancel(r.Lifetime)
	c.cancel = cancel
	stalls := r.stalls
	if r.current.fitness() == stalled && r.current.Health().Stalled {
		stalls++
	}
	config := remote.Config{Guard: r.guard, StallTimeout: StallTimeout << stalls, Changed: r.Wake}
	r.attempts.Go(func() {
		session, err := r.Dialer.Open(ctx, peer, config)
		select {
		case r.results <- opened{c, session, err}:
		case <-ctx.Done():
			if err == nil {
				session.Close()
			}
		}
	})
}

func (r *selector) finishAttempt(o opened) {
	c := o.candidate
	c.cancel()
	switch c.cancel = nil; {
	case o.err != nil:
		c.fail(o.err, time.Now())
	case r.candidates[o.session.Peer()] == c:
		c.route, c.err = &Route{Session: o.session}, nil
	default: // the search has ended
		o.session.Close()
	}
}

// publish replaces the client's view if it has changed.
func (r *selector) publish(now time.Time) {
	v := &View{Route: r.current, fitness: r.current.fitness(), Changed: make(chan struct{})}
	v.Spares, v.SparesSettled = r.spares, r.sparesSettled(now)
	r.everOnline = r.everOnline || v.Online()
	if !v.Online() {
		v.problem, v.Final = r.diagnose(now)
	}
	old := r.view.Load()
	sparesChanged := !slices.Equal(old.Spares, v.Spares) || old.SparesSettled != v.SparesSettled
	if sparesChanged || old.Route != v.Route || old.fitness != v.fitness || old.Final != v.Final || fmt.Sprint(old.problem) != fmt.Sprint(v.problem) {
		r.view.Store(v)
		close(old.Changed)
	}
}

// diagnose describes why the client is offline, and whether waiting is pointless.
func (r *selector) diagnose(now time.Time) (problem error, final bool) {
	if r.current != nil {
		switch h := r.current.Health(); {
		case r.current.Local != nil:
			return &routeError{kind: errNoQuorum, detail: h.Reason}, false
		case h.Silent:
			return &routeError{kind: ErrNoMember, detail: r.Node.Disc.Describe(r.current.Session.Peer()) + " does not respond"}, false
		default:
			return &routeError{kind: errNoQuorum, detail: r.Node.Disc.Describe(r.current.Session.Peer()) + " reports: " + h.Reason}, false
		}
	}
	var worst *routeError
	var worstPeer id.PeerID
	rank := func(e *routeError) int {
		return slices.Index([]error{ErrNoMember, ErrAccessDenied}, e.kind)
	}
	for peer, c := range r.candidates {
		e := &routeError{kind: ErrNoMember, detail: fmt.Sprintf("%s: %v", r.Node.Disc.Describe(peer), c.err), transient: r.everOnline}
		switch _, denied := errors.AsType[*remote.DeniedError](c.err); {
		case c.err == nil:
			e.detail = r.Node.Disc.Describe(peer) + " has not responded yet"
		case denied:
			e.kind = ErrAccessDenied
		}
		if worst == nil || cmp.Or(cmp.Compare(rank(e), rank(worst)), peer.Compare(worstPeer)) > 0 {
			worst, worstPeer = e, peer
		}
	}
	if worst == nil {
		return nil, false
	}
	settled := !r.searchingSince.IsZero() && now.Sub(r.searchingSince) >= max(verdictDelay, time.Duration(r.openTime.Load()))
	return worst, worst.kind != ErrNoMember && settled
}
