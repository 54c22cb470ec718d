// Package admission decides which peers may join a group, subscribe to a stream or call a function. It applies
// predicates to their peer entries and validators to their tickets.
//
// A [Controller] applies one [Policy] and caches the verdict for each peer. It validates a peer's tickets again when
// the peer entry changes, when a validator reports a new revision, and when the passage of time can change the verdict.
// Validators run in the background because they may use the network. An allowed peer remains allowed while they run.
package admission

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/tickets"
)

const (
	recheckInterval      = 30 * time.Second       // between checks of a denied peer, in case a validator failed temporarily
	minRecheckInterval   = 250 * time.Millisecond // minimum time between two checks of the same peer entry
	revisionPollInterval = 200 * time.Millisecond // between polls of the validators' revisions
	expiryGrace          = 500 * time.Millisecond // time allowed for validating a spare ticket after a ticket has expired
	checkTimeout         = 10 * time.Second       // for all validators of one peer together
	maxChecks            = 16                     // maximum number of concurrent checks of a controller
	maxWorkTime          = 10 * time.Millisecond  // after this time a task returns, so that the owner applies its verdicts
	sweepInterval        = 5 * time.Minute        // an unused verdict is deleted after one to two intervals
)

// Policy defines which peers are allowed. The zero value allows all.
type Policy struct {
	Require    []func(discovery.PeerInfo) bool // all must return true
	Validators []tickets.Validator             // each must accept a ticket of the peer
	Log        *slog.Logger                    // receives their panics

	// PerCall is set if Check is on a hot path. Require then runs in the goroutine of Check, which runtime.Goexit ends.
	PerCall bool
}

// Decision is the result of a check.
type Decision uint8

const (
	// Denied means that the peer does not meet the policy.
	Denied Decision = iota
	// Pending means that validators are checking the peer's tickets. The peer's requests must wait.
	Pending
	// Allowed means that the peer meets the policy. It remains allowed while a changed entry is checked, so renewing a
	// ticket causes no interruption.
	Allowed
)

// Verdict is the decision on one peer.
type Verdict struct {
	Decision Decision
	Reason   string    // why the peer is not allowed; empty when it is
	Since    time.Time // when the validators decided or the ticket expired; zero before that and without validators
	Retry    time.Time // when the peer is checked again even if nothing changes; zero means never
}

var errExpired = errors.New("the ticket has expired")

// Controller applies a policy to peers. It is safe for concurrent use.
type Controller struct {
	policy    Policy
	start     func(task func(context.Context) bool)
	revisers  []tickets.Reviser // the validators that report a revision
	firstPoll sync.Once         // polls the revisers before the first check

	requirePanics, validatePanics, revisionPanics panics.Reporter

	mu       sync.Mutex // guards the following fields and all records
	peers    map[id.PeerID]*record
	sweptAt  time.Time // when unused records were last deleted
	queue    []*record // records waiting to be checked
	workers  int       // number of tasks that process the queue
	revision uint64    // combined revision of the validators
	polledAt time.Time // when the revision was last polled; zero before the first check
	// polling is set while a poll is in progress.
	polling bool
}

// record is the cached verdict on a peer.
type record struct {
	Verdict                     // Decision is Allowed or Denied
	peer     discovery.PeerInfo // latest peer entry
	version  discovery.Version  // version of the peer entry that the verdict applies to
	revision uint64             // revision of the validators at the start of the last check
	expires  tickets.Expiration
	hasSpare bool // the peer has a spare ticket, which may be valid when the current ticket expires
	checking bool // queued, or being checked
	used     bool // passed to Check since the last sweep
}

// New returns a controller. The controller calls start for each task that may block, possibly while the caller holds
// locks. start must run the task in a new goroutine, with a context that is canceled when the owner closes. If the task
// returns true, verdicts may have changed, and the owner must call Check for its peers.
func New(p Policy, start func(task func(context.Context) (changed bool))) *Controller {
	c := &Controller{policy: p, start: start, peers: make(map[id.PeerID]*record)}
	for _, v := range p.Validators {
		if r, ok := v.(tickets.Reviser); ok {
			c.revisers = append(c.revisers, r)
		}
	}
	return c
}

// Check returns the verdict for a peer and its current entry. It does not block; if necessary, it starts validating the
// peer's tickets in the background. If the decision is not Allowed, the owner must revoke the peer's existing access.
func (c *Controller) Check(p discovery.PeerInfo, now time.Time) Verdict {
	for _, require := range c.policy.Require {
		if err := c.checkRequirement(require, p); err != nil {
			return Verdict{Reason: err.Error()}
		}
	}
	if len(c.policy.Validators) == 0 {
		return Verdict{Decision: Allowed}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked(now)
	r := c.peers[p.ID()]
	if r == nil {
		r = &record{Reason: "tickets are being checked"}
		c.peers[p.ID()] = r
	}
	r.used, r.peer = true, p
	c.refreshLocked(r, now)
	v := r.Verdict
	if r.checking && v.Decision == Denied {
		v.Decision = Pending
	}
	return v
}

// Tick starts the checks that are due. It returns when it must be called again, or zero if that is not necessary before
// the next call of Check. The owner calls Tick after it has called Check for its peers.
func (c *Controller) Tick(now time.Time) (next time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked(now)
	earliest := func(t time.Time) {
		if t.After(now) && (next.IsZero() || t.Before(next)) {
			next = t
		}
	}
	if len(c.peers) > 0 && !c.polledAt.IsZero() {
		due := c.polledAt.Add(revisionPollInterval)
		if !now.Before(due) && !c.polling {
			c.polling = true
			c.start(func(context.Context) bool {
				c.pollRevision()
				return false // the resulting checks report their own changes
			})
		}
		if c.polling {
			due = now.Add(revisionPollInterval)
		}
		earliest(due)
	}
	for _, r := range c.peers {
		c.refreshLocked(r, now)
		if !r.checking {
			earliest(r.Retry)
		}
		if r.Decision == Allowed && !r.expires.Never() {
			earliest(r.expires.At)
			earliest(r.expires.At.Add(expiryGrace))
		}
	}
	return next
}

// refreshLocked denies a peer whose ticket has expired, and queues a check if the verdict may have changed.
func (c *Controller) refreshLocked(r *record, now time.Time) {
	due := r.version != r.peer.Version() || r.revision != c.revision || !r.Retry.IsZero() && !now.Before(r.Retry)
	if r.Decision == Allowed && r.expires.Expired(now) {
		due = true
		if !r.hasSpare || !now.Before(r.expires.At.Add(expiryGrace)) {
			r.Verdict = Verdict{Reason: errExpired.Error(), Since: r.expires.At}
		}
	}
	if due && !r.checking {
		c.enqueueLocked(r)
	}
}

// enqueueLocked queues a peer for checking and starts a worker if the limit allows.
func (c *Controller) enqueueLocked(r *record) {
	r.checking = true
	c.queue = append(c.queue, r)
	if c.workers < maxChecks {
		c.workers++
		c.start(c.work)
	}
}

// pollRevision reads the revision of the validators. If it has changed, all peers are checked again.
func (c *Controller) pollRevision() {
	revision := c.revisions()
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.polling, c.polledAt = false, now
	if revision != c.revision {
		c.revision = revision
		for _, r := range c.peers {
			c.refreshLocked(r, now)
		}
	}
}

// revisions combines the revisions of all validators. A validator that panics counts as revision zero.
func (c *Controller) revisions() (all uint64) {
	const prime = 1099511628211 // FNV prime
	for _, r := range c.revisers {
		all = all*prime + c.revisionOf(r)
	}
	return all
}

func (c *Controller) revisionOf(r tickets.Reviser) (revision uint64) {
	if p := panics.Isolate(func() { revision = r.Revision() }); p != nil {
		c.revisionPanics.Report(c.policy.Log, "a ticket validator panicked", p)
	}
	return revision
}

// sweepLocked deletes unused records, at most once per sweepInterval.
func (c *Controller) sweepLocked(now time.Time) {
	if now.Sub(c.sweptAt) <= sweepInterval {
		return
	}
	c.sweptAt = now
	maps.DeleteFunc(c.peers, func(_ id.PeerID, r *record) bool {
		used := r.used
		r.used = false
		return !used && !r.checking
	})
}

// work checks queued peers. After maxWorkTime it passes the remaining peers to a new task and returns, so that the
// owner applies the verdicts.
func (c *Controller) work(ctx context.Context) (changed bool) {
	start := time.Now()
	if len(c.revisers) > 0 {
		c.firstPoll.Do(c.pollRevision)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 && ctx.Err() == nil {
		if time.Since(start) > maxWorkTime {
			c.start(c.work) // takes over this worker's slot
			return changed
		}
		r := c.queue[0]
		c.queue[0] = nil
		c.queue = c.queue[1:]
		changed = c.runLocked(ctx, r) || changed
	}
	c.workers--
	return changed
}

// runLocked runs the validators and records the verdict. It releases the mutex while they run. It returns true if the
// owner must act, because the verdict has changed or requests may be waiting for it.
func (c *Controller) runLocked(ctx context.Context, r *record) (changed bool) {
	p, revision, start := r.peer, c.revision, time.Now()
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	expires, hasSpare, err := c.validate(ctx, p)
	cancel()
	now := time.Now()
	if err == nil && expires.Expired(start) {
		err = errExpired
	}
	c.mu.Lock()
	before := *r
	r.checking, r.version, r.revision, r.expires = false, p.Version(), revision, expires
	r.hasSpare = hasSpare
	if err != nil {
		r.Verdict = Verdict{Reason: err.Error(), Since: now, Retry: now.Add(recheckInterval)}
		if early, ok := errors.AsType[*tickets.NotYetError](err); ok && early.At.Before(r.Retry) {
			r.Retry = later(early.At, now.Add(minRecheckInterval))
		}
		return true
	}
	r.Verdict = Verdict{Decision: Allowed, Since: now}
	if left := expires.At.Sub(now); r.hasSpare && !expires.Never() && left > 2*minRecheckInterval {
		r.Retry = now.Add(max(left/2, left-recheckInterval)) // the spare ticket may be valid by then
	}
	return before.Decision != Allowed || before.expires != expires
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// hasSpare reports whether a peer has more than one ticket for any validator.
func (c *Controller) hasSpare(p discovery.PeerInfo) bool {
	for _, v := range c.policy.Validators {
		class, count := v.Class(), 0
		for _, t := range p.Tickets() {
			if t.Class == class {
				count++
			}
		}
		if count > 1 {
			return true
		}
	}
	return false
}

// validate runs all validators. It converts a panic to an error.
func (c *Controller) validate(ctx context.Context, peer discovery.PeerInfo) (expires tickets.Expiration, hasSpare bool, err error) {
	p := panics.Isolate(func() {
		hasSpare = c.hasSpare(peer)
		expires, err = tickets.CheckAll(ctx, c.policy.Validators, peer.Subject())
	})
	if p != nil {
		c.validatePanics.Report(c.policy.Log, "a ticket validator panicked", p)
		err = fmt.Errorf("a ticket validator panicked: %v", p.Value)
	}
	return expires, hasSpare, err
}

// checkRequirement returns nil if a peer meets a requirement. It converts a panic to an error.
func (c *Controller) checkRequirement(require func(discovery.PeerInfo) bool, peer discovery.PeerInfo) (err error) {
	panicked := func(p *panics.Panic) {
		c.requirePanics.Report(c.policy.Log, "a requirement panicked", p)
		err = fmt.Errorf("a requirement panicked: %v", p.Value)
	}
	var met bool
	if c.policy.PerCall {
		panics.Handle(func() { met = require(peer) }, panicked)
	} else {
		met = meetsIsolated(require, peer, panicked)
	}
	if err == nil && !met {
		return errors.New("a requirement is not met")
	}
	return err
}

// meetsIsolated is a separate function, so that the variables of checkRequirement stay on the stack.
func meetsIsolated(require func(discovery.PeerInfo) bool, peer discovery.PeerInfo, panicked func(*panics.Panic)) (met bool) {
	if p := panics.Isolate(func() { met = require(peer) }); p != nil {
		panicked(p)
	}
	return met
}
