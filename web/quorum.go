package web

import (
	"time"
)

// quorumPolicy decides whether a call waits, fails or reads stale data while the quorum of its collection is
// unreachable.
type quorumPolicy struct {
	failsOver  bool // the client has shown that it tries other servers
	statesWait bool // the client has stated how long it waits
	mayRepeat  bool // the client can safely repeat the call

	stale   bool      // reads may return stale data
	waitEnd time.Time // when a call with a wait stops waiting for a quorum; zero for other calls
}

// quorumPolicy returns the policy that the request implies. It does not set waitEnd.
func (c *call) quorumPolicy() quorumPolicy {
	_, hasTimeout := c.params["timeout"]
	storesKey := c.dedup.mode == dedupRequired
	asksForReplication := storesKey && c.http.Header.Get(idempotencyHeader) != ""
	return quorumPolicy{
		failsOver:  c.heartbeat != 0 || asksForReplication || c.http.Header[heartbeatHeader] != nil,
		statesWait: hasTimeout || c.params.wait() > 0,
		stale:      !queryParam(c.params, strongParam.name, true),
		mayRepeat:  !c.route.writes() || c.route.claims || c.repeatable() || storesKey,
	}
}

// waits reports whether the call waits until its timeout or waitEnd while no quorum is reachable. It does if the client
// has stated how long it waits or the collection may still be starting, unless there is an alternative: stale data or
// another server.
func (p quorumPolicy) waits(c *cachedCollection) bool {
	return (p.statesWait || !c.wasOnline.Load()) && !p.stale && !p.failsOver
}

// aborts reports whether the call fails as soon as the quorum is lost. A write that the client cannot repeat waits for
// its outcome instead.
func (p quorumPolicy) aborts(c *cachedCollection) bool { return p.mayRepeat && !p.stale && !p.waits(c) }
