package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// ErrStateDiverged reports that a comparison has found a fault.
var ErrStateDiverged = errors.New("groups: state diverged")

// hashCostFactor is the ratio of the time between comparisons to the time that they take.
const hashCostFactor = 100

// hashBudget limits the automatic comparisons of all groups of a node to about 1% of a core.
type hashBudget struct {
	mu     sync.Mutex
	paidAt time.Duration // time at which all hashes so far are within the budget
}

// spend records a hash, and returns how long its group must wait before the next one. A group waits for the whole debt of
// the node, but no longer than an equal share of the budget requires, so that large states do not delay small ones.
func (b *hashBudget) spend(now, took time.Duration, groups int) (cooldown time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	cost := min(took*hashCostFactor, wire.MaxCooldown)
	b.paidAt = min(max(b.paidAt, now)+cost, now+wire.MaxCooldown)
	return min(b.paidAt-now, cost*time.Duration(groups))
}

// stateHashed passes the result of a core.HashTask to the engine.
func (l *loop) stateHashed(ev *transfer.Event) {
	l.svc.mu.Lock()
	groups := len(l.svc.groups)
	l.svc.mu.Unlock()
	now := l.svc.now()
	cost := min(ev.Took, l.lastHashTime) // A single long duration may be a pause of the process instead of CPU time.
	l.lastHashTime = ev.Took
	result := core.HashResult{Hash: ev.Root, Form: uint8(ev.Form), Cooldown: l.svc.hashBudget.spend(now, cost, groups)}
	if errors.Is(ev.Err, transfer.ErrUnstable) {
		result.Finding = wire.Unstable
	} else if ev.Err != nil {
		result.Finding = wire.HashFailed
		l.log.Warn("cannot compare this member's state with the other members", "err", ev.Err)
	}
	l.engine.Hashed(now, ev.ID, result)
	// A group in memory takes no snapshot until a member needs one, which is too late to learn that the state cannot be saved.
	if errors.Is(ev.Err, codec.ErrValue) {
		l.snapshotWritten(ev.Err)
	} else if f := l.State().SnapshotFailure; ev.Err == nil && f != nil && errors.Is(f.Err, codec.ErrValue) {
		l.state.update(func(s *State) { s.SnapshotFailure = nil })
	}
}

// reportComparison updates the status with the result of a comparison. It emits an event if this member has a new fault. A
// fault remains until the member is found equal to a majority, or until its state is replaced.
func (l *loop) reportComparison(c *wire.Comparison) {
	text := ""
	if c.Diverged() {
		text = describeFaults(c, l.Names().Describe)
	}
	l.setLastFaults(text)
	confirmed := 2*len(c.Exceptions) < c.Members
	switch own := c.FindingOf(l.cfg.Engine.Self); {
	case own.IsFault():
		l.setMismatch(text)
		if own != l.ownFault {
			l.ownFault = own
			l.emitMismatch()
		}
	case own == wire.Equal && confirmed && l.State().Mismatch != "":
		l.clearStateMismatch()
		l.log.Info("this member's state equals the state of the majority", "index", c.Commands)
	}
}

// reportStateMismatch reports that the hash of this member's snapshot differs from the leader's hash. That does not show
// which of them is wrong, so the result of a comparison takes precedence.
func (l *loop) reportStateMismatch(d core.Divergence) {
	l.metrics.diverged.Inc()
	text := fmt.Sprintf("the state after %s has the hash %s on this member and %s on the leader: "+
		"the state machine is not deterministic, or it encodes equal states differently", humanize.Count(d.Index, "command"), d.Root.Short(), d.Agreed.Short())
	if s := l.State(); s.LastFaults != "" || s.leaderHasOtherProgram(l.cfg.Engine.Type) {
		l.log.Warn("this member does not use a snapshot that differs from the leader's", "reason", text)
		return
	}
	l.setMismatch(text)
	l.emitMismatch()
}

// leaderHasOtherProgram reports whether the leader has another release or command type than this member.
func (s *State) leaderHasOtherProgram(commandType string) bool {
	for _, b := range s.Bonds {
		if b.Peer == s.Leader {
			return b.Type != commandType || b.Version != transport.SupportedVersions.Max
		}
	}
	return false
}

func (l *loop) emitMismatch() {
	text := l.State().Mismatch
	l.Events.emit(Event{Kind: StateDiverged, Reason: text})
	l.log.Error("state diverged", "reason", text, "manual", "docs/operate/divergence.md")
}

// clearStateMismatch records that this member's state was replaced or found correct.
func (l *loop) clearStateMismatch() {
	l.ownFault = wire.Equal
	l.setMismatch("")
}

func (l *loop) setLastFaults(text string) {
	if l.State().LastFaults != text {
		l.state.update(func(s *State) { s.LastFaults = text })
	}
}

func (l *loop) setMismatch(text string) {
	if l.State().Mismatch != text {
		l.state.update(func(s *State) {
			s.Mismatch = text
			l.metrics.stateDiverged.Set(oneIf(text != ""))
		})
	}
}

// Verify compares the states of the members that are not lost, and returns an error unless all of them are equal. offline reports that the
// error is the reason why there is no leader.
func (g *Group) Verify(ctx context.Context, done <-chan struct{}) (offline bool, err error) {
	if !g.cfg.Engine.Snapshots {
		return false, transfer.ErrNotSnapshotter
	}
	q := &core.Request{Kind: core.RequestCompare}
	outcome, err := g.cancelableRequest(ctx, done, q)
	switch {
	case err != nil:
		return outcome == core.FailedOffline, err
	case q.Comparison.Diverged():
		return false, fmt.Errorf("%w: %s", ErrStateDiverged, describeFaults(q.Comparison, g.Names().Describe))
	case slices.ContainsFunc(q.Comparison.Exceptions, func(x wire.Exception) bool { return !g.skips(x) }):
		return false, errors.New(describeOmissions(q.Comparison, g.Names().Describe))
	}
	for _, x := range q.Comparison.Exceptions {
		g.log.Warn("the comparison of states has skipped a lost member", "peer", x.Peer)
	}
	return false, nil
}

// skips reports whether a comparison is complete without a member, because that member is lost.
func (g *Group) skips(x wire.Exception) bool {
	s := g.State()
	return x.Finding == wire.Disconnected && slices.ContainsFunc(s.Members, func(m core.Member) bool { return m.Peer == x.Peer && g.Lost(s, &m) })
}

// Verify implements node.Verifier.
func (s *Service) Verify(ctx context.Context, group id.ID) error {
	g, err := s.groupByID(group)
	if err == nil {
		_, err = g.Verify(ctx, nil)
	}
	return err
}
