package host

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/monotime"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// Clock publishes the engine's latest group clock to callers.
type Clock struct {
	monotonic *monotime.Clock
	current   atomic.Pointer[clock.Clock]
}

// readClocks reads the node's monotonic and wall clocks.
func readClocks(monotonic *monotime.Clock) clock.Reading {
	now, wall := monotonic.Read()
	return clock.Reading{Monotonic: now, Wall: clock.FromTime(wall)}
}

// update stores the engine's clock. A running clock is not replaced by a stopped clock, so a member that rejoins as a
// new member keeps its previous estimate.
func (c *Clock) update(now clock.Clock) {
	was := c.current.Load()
	if was != nil && was.Running() && !now.Running() {
		return
	}
	if was == nil || *was != now {
		next := now // copy, so that only a changed clock is allocated
		c.current.Store(&next)
	}
}

// Now returns this member's estimate of the group time. While the clock is stopped, that is the time of the latest
// command. It returns the zero Time if the member has no estimate.
func (c *Clock) Now() time.Time {
	at := c.current.Load()
	if at == nil {
		return time.Time{}
	}
	if !at.Running() {
		return at.Now(0).UTC()
	}
	now, _ := c.monotonic.Read()
	return at.Now(now).UTC()
}

// offset returns how far the group time is ahead of the node's wall clock, and whether the group time is known.
func (c *Clock) offset() (ahead time.Duration, known bool) {
	at, now := c.current.Load(), readClocks(c.monotonic)
	if at == nil || !at.Running() || now.Wall == 0 {
		return 0, false
	}
	return time.Duration(at.Now(now.Monotonic) - now.Wall), true
}

// timeNote describes a group time that is ahead of the node's clock by the given offset. It returns the zero Reason if
// the two agree.
func timeNote(ahead time.Duration) reason.Reason {
	switch {
	case ahead > clock.Tolerance:
		return reason.Newf(status.CodeTimeAhead, "the group's time is %s ahead of this node's clock", humanize.Duration(ahead))
	case ahead < -clock.Tolerance:
		return reason.Newf(status.CodeTimeBehind, "the group's time is %s behind this node's clock", humanize.Duration(-ahead))
	default:
		return reason.Reason{}
	}
}

// atBackup reports whether a group has started from a backup and has applied no command since. No data is then younger than its
// time suggests. A predecessor does not count, because its time may have been behind.
func atBackup(g *Group, s *State) bool {
	return s.Ancestry.Seeded() && g.cfg.Predecessor.IsZero() && g.Progress.Applied() <= s.Ancestry.Parents[0].Commands
}

// reportedOffset is like [Clock.offset], but treats the time as unknown while a restored group is starting. Its time
// is behind until a second voter confirms the clock.
func reportedOffset(g *Group, s *State) (ahead time.Duration, known bool) {
	if !s.Online && atBackup(g, s) {
		return 0, false
	}
	return g.Clock.offset()
}

// checkTime runs on each tick. It logs when the group time starts or stops differing from the node's clock, and stores
// whether it is far behind; see [core.Config.TimeWasBehind].
func (l *loop) checkTime() {
	s := l.State()
	ahead, known := reportedOffset(l.Group, s)
	if !known {
		return
	}
	note := timeNote(ahead)
	switch {
	case note.Code == l.loggedTimeNote:
	case note.IsZero():
		l.log.Info("the group's time agrees with this node's clock again")
	default:
		l.log.Warn(note.Text+"; check the clocks, and see docs/operate/clocks.md", "code", note.Code)
	}
	l.loggedTimeNote = note.Code
	stored := l.store.currentNote()
	if behind := ahead < -clock.MaxUnconfirmedJump; behind != stored.TimeBehind && (!behind || !atBackup(l.Group, s)) {
		stored.TimeBehind = behind
		l.store.writeNoteAsync(stored)
	}
}

// AdvanceTime advances the group time to the wall clocks of the voters. On error, outcome reports whether the request may
// have taken effect.
func (g *Group) AdvanceTime(ctx context.Context, done <-chan struct{}) (outcome core.Failure, err error) {
	return g.cancelableRequest(ctx, done, &core.Request{Kind: core.RequestTime})
}

// AdvanceTime implements node.TimeAdvancer.
func (s *Service) AdvanceTime(ctx context.Context, group id.ID) error {
	g, err := s.groupByID(group)
	if err != nil {
		return err
	}
	outcome, err := g.AdvanceTime(ctx, nil)
	if outcome == core.FailedUnknown {
		return fmt.Errorf("the time may have advanced: %w", err)
	}
	return err
}

// FencingToken returns a token that is higher than all earlier ones. It fails unless this member is the leader.
func (g *Group) FencingToken(ctx context.Context, done <-chan struct{}) (uint64, error) {
	q := &core.Request{Kind: core.RequestToken, MaxWait: g.svc.node.DrainTimeout()}
	if _, err := g.cancelableRequest(ctx, done, q); err != nil {
		return 0, err
	}
	if !q.Overlaps.IsZero() {
		g.log.Warn("starting the function of Lead, although the function of an earlier leader has not returned in time", "peer", g.svc.node.Names.Describe(q.Overlaps))
	}
	return uint64(q.Token), nil
}
