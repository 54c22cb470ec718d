package member

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// A lock may have forgotten a holder when its history is bootstrapped or restored, and after a lossy fork. Beyond one host, that
// holder may be partitioned and still trust its lease, so the lock grants nothing during a grace period of one lease time.
//
// The period starts with the first command after the loss, and is measured in the group's time. It is therefore the same for a
// member that joins later, and wall clocks do not affect it. The proposing member enforces it, so the log replays in the same way
// on all releases.
//
// A lossless fork keeps all holders. A merge starts no period, because its histories have not excluded each other's holders.

// gracePeriod describes the latest loss in the lineage of a lock's history. It is safe for concurrent use.
type gracePeriod struct {
	// id identifies the history that began with the loss.
	id uint64
	// inherited is the last version from before the loss.
	inherited uint64
	// forked is set if the loss is a fork.
	forked bool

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
		if g.inherited > 0 { // after a bootstrap, the declaration of the types is the first command
			m.instance.startGraceInBackground()
		}
	case g.inherited == 0:
		g.startBy(m.data.Created(), 0)
	default:
		g.startBy(applied.Time, 0)
	}
	m.grace = g
	m.instance.grace.Store(g)
}

// trackGrace updates the grace period with a command that has been applied.
func (m *stateMachine) trackGrace(c *replica.Command) {
	g, at := m.grace, m.data.Applied()
	if at.Version > g.inherited {
		g.startBy(at.Time, m.lease.length)
		if c.StartsWith(replica.Grant) && c.History != 0 {
			g.readStamp(c.History, m.data.Created(), at.Time)
		}
	}
	if c.StartsWith(replica.Grant, replica.Put) {
		if ttl := c.Do[0].TTL; ttl >= int64(m.lease.length) || at.Time > m.lease.until {
			m.lease = leaseInUse{time.Duration(ttl), at.Time + ttl}
		}
	}
}

// startGraceInBackground makes an open handle start the grace period, so that the period also passes while the lock is idle.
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
		return c.graceNote(0)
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

// graceNote explains why the lock cannot yet be granted to a caller with a lease time, which may be zero. It is empty if the lock
// can be granted.
func (c *replicaView) graceNote(lease time.Duration) string {
	if !c.instance.hasGrace {
		return ""
	}
	g := c.instance.grace.Load()
	if g == nil { // the member has no history yet
		g = new(gracePeriod)
	}
	start, oldLease := g.read()
	left := max(lease, oldLease, time.Duration(c.instance.leaseTime.Load()))
	if start != 0 {
		left -= time.Duration(c.Now() - start)
	}
	if left <= 0 || (!g.forked && c.votersOnDisk()) {
		return ""
	}
	cause := "it is new or all its members have restarted, and it is in memory"
	if g.forked {
		cause = "it has recovered from a loss of quorum"
	}
	return fmt.Sprintf("the lock grants nothing for another %s, until the lease of any forgotten holder has expired, because %s",
		humanize.Duration((left + time.Second - 1).Truncate(time.Second)), cause)
}

// votersOnDisk reports whether all voters are on disk, so that a restart cannot have caused the bootstrap of their history.
func (c *replicaView) votersOnDisk() bool {
	members := c.group.Members()
	return len(members) > 0 && !slices.ContainsFunc(members, func(m groups.Member) bool { return m.Voter && !m.Durable })
}

// graceError returns the error for a grant during the grace period, and nil afterwards.
func (c *replicaView) graceError(lease time.Duration) error {
	if note := c.graceNote(lease); note != "" {
		return fault.GracePeriod(note)
	}
	return nil
}

// callerLease returns the longest lease time that the caller of a Grant may have. A forgotten holder probably had the same.
func (c *member) callerLease(grant *replica.Command) time.Duration {
	ttl := time.Duration(grant.Do[0].TTL)
	switch detached := grant.Type != c.Types.Digest(); {
	case detached:
		return ttl
	case c.IsReplica:
		return 0 // instance.leaseTime includes it
	default:
		return leasing.MaxLeaseTime(ttl)
	}
}

// admitGrant rejects a command with a Grant during the grace period. Afterwards, it stamps the command if necessary.
func (c *member) admitGrant(ctx context.Context, cmd *replica.Command) error {
	if !cmd.StartsWith(replica.Grant) {
		return nil
	}
	lease := c.callerLease(cmd)
	if c.graceNote(lease) != "" {
		if err := c.startGrace(ctx); err != nil { // the member may be offline, or its replica may lag
			return fault.AsNotApplied(err)
		}
		if err := c.graceError(lease); err != nil {
			return err
		}
	}
	if g := c.instance.grace.Load(); g != nil && g.inherited > 0 && cmd.Turn != 0 && cmd.Since == 0 {
		cmd.History = g.stamp()
	}
	return nil
}

// withholdGrant fails if a command has obtained the lock during the grace period. That happens to a command that was admitted before
// the loss and was still in flight. Its caller never learns the token, so the lease expires unused.
func (c *member) withholdGrant(cmd *replica.Command, reply *exchange.Reply) error {
	if !cmd.StartsWith(replica.Grant) || reply == nil || reply.Token == 0 {
		return nil
	}
	return c.graceError(c.callerLease(cmd))
}

// proposeAfterGrace is sendProposal for a lock that has grace periods.
func (c *member) proposeAfterGrace(ctx context.Context, p *proposal) (proposalResult, error) {
	err := c.admitGrant(ctx, &p.command)
	for i := 0; i < len(p.batch) && err == nil; i++ {
		err = c.admitGrant(ctx, &p.batch[i])
	}
	if err != nil {
		return proposalResult{}, err
	}
	res, err := c.sendProposal(ctx, p)
	if err != nil {
		return res, err
	}
	err = c.withholdGrant(&p.command, res.Value)
	for i := 0; i < len(res.Values) && err == nil; i++ {
		err = c.withholdGrant(&p.batch[i], res.Values[i])
	}
	if err != nil {
		return proposalResult{}, err
	}
	return res, nil
}
