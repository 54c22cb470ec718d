package member

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// A lock or a map may have forgotten the holder of a lease when its history is bootstrapped or restored, and after a lossy fork. That
// holder may still trust its lease, so the collection grants no lease during a grace period. Beyond one host, the period lasts for one
// lease time. On one host, it lasts for as long as the registry has an unexpired record of another history; see leaseRecorder.
//
// The period starts with the first command after the loss, and is measured in the group's time. It is therefore the same for a
// member that joins later. The proposing member enforces it, so the log replays in the same way on all releases.
//
// A lossless fork keeps all holders. A merge starts no period, because its histories have not excluded each other's holders.

// gracePeriod describes the latest loss in the lineage of a collection's history. It is safe for concurrent use.
type gracePeriod struct {
	// id identifies the history that began with the loss.
	id uint64
	// inherited is the last version from before the loss.
	inherited uint64
	// forked is set if the loss is a fork.
	forked bool
	// requested is set once a grant has had to wait.
	requested atomic.Bool
	// forgotten holds the unexpired records of other histories. It is nil until the registry has been read.
	forgotten atomic.Pointer[[]local.LeaseRecord]
	leases    recordedLeases

	mu sync.Mutex // guards the following fields
	// start is the earliest known time after the loss, in Unix nanoseconds. It is zero until a command has followed the loss.
	start int64
	// oldLease is the longest lease that was in use before the loss, as far as this member has seen.
	oldLease time.Duration
}

// newGracePeriod returns the period of a history with the given ancestors, nearest first.
func newGracePeriod(history string, lineage []groups.Ancestor) *gracePeriod {
	g := new(gracePeriod)
	for _, a := range lineage {
		if a.Lossy || a.How == groups.BegunFrom {
			g.inherited, g.forked = uint64(a.Commands), a.How != groups.BegunFrom
			break
		}
		history = a.History
	}
	h := fnv.New64a()
	h.Write([]byte(history))
	g.id = h.Sum64()
	return g
}

// startBy records that the period has started at or before a time.
func (g *gracePeriod) startBy(at int64, oldLease time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	at = max(at, 1) // a command of a release without the group's time is long past
	if g.start == 0 {
		g.start, g.oldLease = at, oldLease
	}
	g.start = min(g.start, at)
}

func (g *gracePeriod) read() (start int64, oldLease time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.start, g.oldLease
}

// A snapshot has the time of the bootstrap, but not the time of a fork or a restore. A member that joins from a snapshot would wait
// from the time of that snapshot, so grants carry the start of the period in Command.History, which a replica ignores without Since.

// stamp returns the start in milliseconds, offset by id. The stamp of another period then decodes to an implausible time.
func (g *gracePeriod) stamp() uint64 {
	start, _ := g.read()
	return g.id + uint64(start/1e6) + 1 // rounds up
}

// readStamp adopts the start in a stamp if it lies between two times.
func (g *gracePeriod) readStamp(stamp uint64, earliest, latest int64) {
	if ms := int64(stamp - g.id); ms > earliest/1e6 && ms <= latest/1e6 {
		g.startBy(ms*1e6, 0)
	}
}

// leaseInUse is the longest lease that recent commands have requested.
type leaseInUse struct {
	length time.Duration
	until  int64 // when a shorter lease may replace it, in Unix nanoseconds
}

// continueGrace finds the grace period of the state machine's history.
func (m *stateMachine) continueGrace(history string, lineage []groups.Ancestor) {
	g := newGracePeriod(history, lineage)
	if known := m.instance.grace.Load(); known != nil && known.id == g.id {
		g = known
	}
	switch applied := m.data.Applied(); {
	case applied.Version <= g.inherited:
		usesLeases := m.kind.IsLock() || m.data.Token() != 0
		// After a bootstrap, the declaration of the types is the first command. On one host, the records expire without a command.
		if g.inherited > 0 && usesLeases && m.instance.spansHosts {
			m.instance.startGraceInBackground()
		}
	case g.inherited == 0:
		g.startBy(m.data.Created(), 0)
	default:
		g.startBy(applied.Time, 0)
	}
	m.grace, m.graceStarted = g, false
	m.instance.recorder.observe(g, m)
	m.instance.grace.Store(g)
}

// trackGrace updates the grace period with a command that has been applied.
func (m *stateMachine) trackGrace(c *replica.Command) {
	g, at := m.grace, m.data.Applied()
	if at.Version > g.inherited {
		if !m.graceStarted {
			m.graceStarted = true
			g.startBy(at.Time, m.lease.length)
		}
		if c.History != 0 && c.Since == 0 && c.GrantsLease() {
			g.readStamp(c.History, m.data.Created(), at.Time)
		}
	}
	if ttl := c.LeaseTime(m.kind.IsLock()); ttl > 0 && (ttl >= m.lease.length || at.Time > m.lease.until) {
		m.lease = leaseInUse{ttl, at.Time + int64(ttl)}
	}
	m.instance.recorder.observe(g, m)
}

// startGraceInBackground makes an open handle start the grace period, so that the period also passes while the collection is idle.
func (i *instance) startGraceInBackground() {
	if c := i.servingHandle(); c != nil {
		c.Lifetime.TryGo(func() { engine.Retry(c.Lifetime.Context, c.Backend, c.startGrace) })
	}
}

// servingHandle returns a handle that is fully open, or nil.
func (i *instance) servingHandle() *member {
	i.hostMu.Lock()
	defer i.hostMu.Unlock()
	if len(i.servable) == 0 {
		return nil
	}
	return i.servable[0]
}

// graceNote is replicaView.graceNote for the status of the node.
func (i *instance) graceNote() string {
	if c := i.servingHandle(); c != nil {
		return c.graceNote()
	}
	return ""
}

// startGrace updates the local replica, and proposes an empty command unless a command has followed the loss.
func (c *member) startGrace(ctx context.Context) error {
	if err := c.Strong(ctx); err != nil {
		return err
	}
	if g := c.instance.grace.Load(); g != nil {
		if start, _ := g.read(); start != 0 {
			return nil
		}
	}
	return executeCleanup(ctx, c)
}

// graceNote describes the grace period for a status, and is empty afterwards. Most maps have no ephemeral entries, so a map has the note
// only once a call has had to wait.
func (c *replicaView) graceNote() string {
	g := c.instance.grace.Load()
	if g == nil || !(c.Kind.IsLock() || g.requested.Load()) {
		return ""
	}
	if period, ok := errors.AsType[fault.GracePeriod](c.graceError(0)); ok {
		return string(period)
	}
	return ""
}

// graceError returns a fault.GracePeriod if a caller with a lease time, which may be zero, cannot be granted a lease yet. It also fails
// if the registry is unreadable.
func (c *replicaView) graceError(lease time.Duration) error {
	if !c.instance.hasGrace() {
		return nil
	}
	g := c.instance.grace.Load()
	if g == nil { // the member has no history yet
		g = new(gracePeriod)
	}
	left, err := c.graceLeft(g, lease)
	if (left <= 0 && err == nil) || (!g.forked && c.votersOnDisk()) {
		return nil
	}
	if err != nil {
		return fault.NotApplied(err)
	}
	subject, cause := "the lock grants nothing", "it is new or all its members have restarted, and it is in memory"
	if !c.Kind.IsLock() {
		subject = "the map creates no ephemeral entry"
	}
	if g.forked {
		cause = "it has recovered from a loss of quorum"
	}
	if !c.instance.spansHosts {
		cause += "; an earlier member has recorded a lease in " + strings.Join(c.instance.recorder.registry.Load().Dirs(), " and ")
	}
	return fault.GracePeriod(fmt.Sprintf("%s for another %s, until the lease of any forgotten holder has expired, because %s",
		subject, humanize.Duration((left + time.Second - 1).Truncate(time.Second)), cause))
}

// graceLeft returns the rest of a period for a caller with a lease time. It is not positive once the period has ended.
func (c *replicaView) graceLeft(g *gracePeriod, lease time.Duration) (left time.Duration, _ error) {
	start, oldLease := g.read()
	var elapsed time.Duration
	if start != 0 {
		elapsed = time.Duration(c.Now() - start)
	}
	if c.instance.spansHosts {
		return max(lease, oldLease, time.Duration(c.instance.leaseTime.Load())) - elapsed, nil
	}
	forgotten, err := c.instance.recorder.forgottenBy(g)
	for _, r := range forgotten {
		// The length of the lease limits the wait if the wall clock was set back, or if a rival history keeps renewing its records.
		length := time.Duration(r.Until() - r.Written)
		left = max(left, min(time.Until(time.Unix(0, r.Until())), length-elapsed))
	}
	return left, err
}

// votersOnDisk reports whether all voters are on disk, so that a restart cannot have caused the bootstrap of their history.
func (c *replicaView) votersOnDisk() bool {
	members := c.group.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(m groups.Member) bool { return m.Voter && !m.Durable })
}
