package collections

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
	"github.com/mosaik-go/mosaik/internal/backoff"
)

// A client uses one member at a time. When that member fails, the router opens sessions to the other members, and switches
// only to a member that is in a better state. So a false positive does not interrupt calls that have nowhere else to go.

const (
	// dialStagger is how long the router waits for one member before it also tries the next.
	dialStagger = 150 * time.Millisecond
	// stallTimeout is how long a member may take for calls that need a quorum, if it finishes none of them. It doubles with
	// each consecutive stall, up to maxStallDoublings times, so that slow calls can finish.
	stallTimeout      = time.Second
	maxStallDoublings = 3
	// verdictDelay is how long the router waits before it reports that members deny access or do not serve clients while
	// that may still change. A new ticket needs time to reach the members.
	verdictDelay = time.Second
)

var redialBackoff = backoff.Exponential(50*time.Millisecond, time.Second)

// route is the way to one member. Exactly one of host and session is set.
type route struct {
	host    *clientHost
	session *remote.Session
	// retired is done once the client has switched to another route or is closed.
	retired context.Context
	retire  context.CancelFunc
}

// fitness orders members by their state.
type fitness int

const (
	unusable fitness = iota
	connected
	readable // serves only stale reads
	readableLocally
	stalled // claims to reach a quorum, but does not finish calls
	healthy
	healthyLocally
)

func (r *route) health() remote.Health {
	if r.host != nil {
		return r.host.health()
	}
	return r.session.Health()
}

func (r *route) fitness() fitness {
	if r == nil {
		return unusable
	}
	switch h, local := r.health(), r.host != nil; {
	case h.Err != nil:
		return unusable
	case h.Silent || !h.HasData:
		return connected
	case !h.Online && local:
		return readableLocally
	case !h.Online:
		return readable
	case local:
		return healthyLocally
	case h.Stalled:
		return stalled
	default:
		return healthy
	}
}

// routeView is an immutable snapshot of the router's choice.
type routeView struct {
	route   *route // nil if there is none
	fitness fitness
	// problem describes why the client is offline. It is nil if the client is online or has not found a member.
	problem error
	// final reports that calls fail with the problem instead of waiting.
	final bool
	// changed is closed when the view is replaced.
	changed chan struct{}
}

func (v *routeView) online() bool { return v.fitness >= stalled }

// candidate is a member to which the router has tried to open a session.
type candidate struct {
	route *route // nil unless the session is open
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

// router chooses the member of a client. Only its goroutine uses it.
type router struct {
	*client
	guard      *remote.Guard
	seed       maphash.Seed // spreads clients over the members that are equally near
	current    *route
	local      *route // nil unless the node has a replica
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
}

func (cl *client) wakeRouter() {
	select {
	case cl.wake <- struct{}{}:
	default:
	}
}

// runRouter maintains the client's view until the client is closed.
func (cl *client) runRouter() {
	disc := cl.instance.node.Disc
	r := &router{
		client: cl, guard: remote.NewGuard(disc, cl.instance.access), seed: maphash.MakeSeed(),
		candidates: make(map[id.PeerID]*candidate), results: make(chan opened),
	}
	defer r.stop()
	defer cl.clients.subscribe(cl)()
	var catalogChanged <-chan struct{} // nil while the route is healthy
	stopWatching := func() {}
	defer func() { stopWatching() }()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		now := time.Now()
		timer.Stop()
		r.choose(now)
		if r.current.fitness() >= healthy {
			stopWatching()
			r.endSearch()
			catalogChanged, stopWatching = nil, func() {}
		} else {
			if catalogChanged == nil {
				catalogChanged, stopWatching = disc.Watch()
			}
			if r.search(now) {
				timer.Reset(dialStagger)
			}
		}
		r.publish(now)
		select {
		case o := <-r.results:
			r.finishAttempt(o)
		case <-cl.wake:
		case <-catalogChanged:
		case <-timer.C:
		case <-cl.lifetime.Done():
			return
		}
	}
}

func (r *router) stop() {
	r.switchTo(nil)
	r.endSearch()
	r.attempts.Wait()
	r.guard.Close()
	r.releaseValidators()
}

// choose switches to the member in the best state.
func (r *router) choose(now time.Time) {
	if r.local.fitness() == unusable {
		r.local = nil
		if h := r.localHost(); h != nil {
			r.local = &route{host: h}
		}
	}
	best, bestFitness := r.current, r.current.fitness()
	consider := func(other *route) {
		if f := other.fitness(); f > bestFitness {
			best, bestFitness = other, f
		}
	}
	consider(r.local)
	for _, c := range r.candidates {
		if c.route != nil && c.route.fitness() == unusable {
			c.route.session.Close()
			c.fail(c.route.health().Err, now)
		}
		consider(c.route)
	}
	if bestFitness == unusable {
		best = nil
	}
	if best != r.current {
		r.switchTo(best)
	}
}

// localHost returns the host of this node's replica, or nil if the node has none that the client may use.
func (r *router) localHost() *clientHost {
	access := &r.instance.access
	if s := r.clients.replicas.Load(); s != nil {
		if h := s.hostOf(access.Group); h != nil && h.owner.instance.access.Accepts(access) {
			return h
		}
	}
	return nil
}

func (c *candidate) fail(err error, now time.Time) {
	c.failures++
	c.route, c.err, c.retryAt = nil, err, now.Add(redialBackoff.Delay(c.failures, rand.Float64()))
}

// switchTo makes the member of next the current member, and retires the previous route. next may be nil.
func (r *router) switchTo(next *route) {
	if old := r.current; old != nil {
		if h := old.health(); h.Stalled && !h.Progressed {
			r.stalls = min(r.stalls+1, maxStallDoublings)
		} else if h.Progressed {
			r.stalls = 0
		}
		if old.session != nil {
			r.left = old.session.Peer()
		}
		defer old.retire()
	}
	r.current = nil
	if next != nil {
		r.current = &route{host: next.host, session: next.session}
		r.current.retired, r.current.retire = context.WithCancel(r.lifetime)
		r.instance.deduplicates.Store(next.health().Deduplicates)
	}
	r.publish(time.Now()) // the calls on the retired route must find the new view
}

// endSearch closes all sessions except the current one, and stops the attempts in progress.
func (r *router) endSearch() {
	r.searchingSince = time.Time{}
	for peer, c := range r.candidates {
		switch {
		case c.cancel != nil:
			c.cancel()
		case c.route == nil:
		case r.current != nil && c.route.session == r.current.session:
			c.failures, c.err = 0, nil
			continue
		default:
			c.route.session.Close()
		}
		delete(r.candidates, peer)
	}
}

// search tries the next member if that is due. It reports whether there are members to try.
func (r *router) search(now time.Time) bool {
	if r.searchingSince.IsZero() {
		r.searchingSince = now
	}
	members := r.rankMembers()
	attempting := false
	for peer, c := range r.candidates {
		attempting = attempting || c.cancel != nil
		if c.route == nil && c.cancel == nil && !slices.Contains(members, peer) {
			delete(r.candidates, peer)
		}
	}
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
func (r *router) rankMembers() []id.PeerID {
	type ranked struct {
		peer     id.PeerID
		distance int
		random   uint64
	}
	var all []ranked
	n := r.instance.node
	for p := range n.Disc.Catalog().InGroup(r.instance.access.Group) {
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
func (r *router) distance(p discovery.PeerInfo) int {
	const unknownRTT, last = 16 * time.Millisecond, 100
	if _, lost := p.LostSince(); lost || p.ID() == r.left {
		return last
	}
	rtt, ok := r.instance.node.Host.RTT(p.ID())
	if !ok {
		rtt, ok = p.RTT()
		if !ok {
			rtt = unknownRTT
		}
	}
	return bits.Len64(uint64(rtt / (4 * time.Millisecond)))
}

func (r *router) startAttempt(peer id.PeerID) {
	c := r.candidates[peer]
	if c == nil {
		c = new(candidate)
		r.candidates[peer] = c
	}
	ctx, cancel := context.WithCancel(r.lifetime)
	c.cancel = cancel
	stalls := r.stalls
	if r.current.fitness() == stalled {
		stalls++
	}
	config := remote.Config{Guard: r.guard, StallTimeout: stallTimeout << stalls, Changed: r.wakeRouter}
	r.attempts.Go(func() {
		session, err := r.clients.dialer.Open(ctx, peer, config)
		select {
		case r.results <- opened{c, session, err}:
		case <-ctx.Done():
			if err == nil {
				session.Close()
			}
		}
	})
}

func (r *router) finishAttempt(o opened) {
	c := o.candidate
	c.cancel()
	switch c.cancel = nil; {
	case o.err != nil:
		c.fail(o.err, time.Now())
	case r.candidates[o.session.Peer()] == c:
		c.route, c.err = &route{session: o.session}, nil
	default: // the search has ended
		o.session.Close()
	}
}

// publish replaces the client's view if it has changed.
func (r *router) publish(now time.Time) {
	v := &routeView{route: r.current, fitness: r.current.fitness(), changed: make(chan struct{})}
	if r.current != nil && r.current.health().Deduplicates {
		r.instance.deduplicates.Store(true)
	}
	r.everOnline = r.everOnline || v.online()
	if !v.online() {
		v.problem, v.final = r.diagnose(now)
	}
	old := r.view.Load()
	if old.route != v.route || old.fitness != v.fitness || old.final != v.final || fmt.Sprint(old.problem) != fmt.Sprint(v.problem) {
		r.view.Store(v)
		close(old.changed)
	}
}

// diagnose describes why the client is offline, and whether waiting is pointless.
func (r *router) diagnose(now time.Time) (problem error, final bool) {
	if r.current != nil {
		switch h := r.current.health(); {
		case r.current.host != nil:
			return &clientError{kind: errNoQuorum, detail: h.Reason}, false
		case h.Silent:
			return &clientError{kind: ErrNoMember, detail: r.instance.describe(r.current.session.Peer()) + " does not respond"}, false
		default:
			return &clientError{kind: errNoQuorum, detail: r.instance.describe(r.current.session.Peer()) + " reports: " + h.Reason}, false
		}
	}
	var worst *clientError
	var worstPeer id.PeerID
	rank := func(e *clientError) int {
		return slices.Index([]error{ErrNoMember, ErrClientsUnsupported, ErrAccessDenied}, e.kind)
	}
	undecided := false
	for peer, c := range r.candidates {
		e := &clientError{kind: ErrNoMember, detail: fmt.Sprintf("%s: %v", r.instance.describe(peer), c.err), transient: r.everOnline}
		switch _, denied := errors.AsType[*remote.DeniedError](c.err); {
		case c.err == nil:
			undecided, e.detail = true, r.instance.describe(peer)+" has not responded yet"
		case denied:
			e.kind = ErrAccessDenied
		case errors.Is(c.err, remote.ErrEarlierRelease):
			e.kind = ErrClientsUnsupported
		}
		if worst == nil || cmp.Or(cmp.Compare(rank(e), rank(worst)), peer.Compare(worstPeer)) > 0 {
			worst, worstPeer = e, peer
		}
	}
	if worst == nil {
		return nil, false
	}
	settled := !r.searchingSince.IsZero() && now.Sub(r.searchingSince) >= verdictDelay
	return worst, worst.kind != ErrNoMember && settled || worst.kind == ErrClientsUnsupported && !undecided
}
