package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
)

// HistoryName returns the short name of a history, as it is shown to people.
func HistoryName(g core.HistoryID) string {
	if g == (core.HistoryID{}) {
		return ""
	}
	return fmt.Sprintf("%x", g[:5])
}

// outageSettles is how long a majority must be missing before the log reports it. One that is missing for a moment, as
// members stop in order, is no matter for an operator.
const outageSettles = time.Second

// outage is a time without a majority. The zero value is none.
type outage struct {
	since  time.Duration
	reason string
	told   bool
}

// watchOutage is called with each tick.
func (l *loop) watchOutage(now time.Duration) {
	if o := &l.outage; o.since != 0 && !o.told && now-o.since >= outageSettles && !l.State().Fenced {
		o.told = true
		l.log.Warn("the group has no majority", "reason", o.reason)
	}
}

// tell passes on news about the group's history. state is that of a history that has just given way.
func (l *loop) tell(n *core.Event, state *transfer.FinalState) {
	ev := Event{
		From: HistoryName(n.From), Into: HistoryName(n.Into), Commands: int(n.Commands), Reason: n.Reason, Lost: n.Lost, Lossy: n.Lossy,
	}
	log := l.log.With("from", ev.From, "into", ev.Into)
	switch n.Kind {
	case core.EventAbsorbed:
		ev.Kind = Merged
		l.meter.merges.Inc()
		log.Log(context.Background(), mergeLevel(n), "another history of the group was merged into this one: its commands were applied after those that were here", "commands", n.Commands)
	case core.EventMerged:
		ev.Kind = Merged
		l.meter.merges.Inc()
		log.Log(context.Background(), mergeLevel(n), "this history of the group was merged into another one: its commands were applied after those that were there", "commands", n.Commands)
	case core.EventDivergence:
		ev.Kind, ev.Commands = Divergence, 0
		for _, it := range n.Items {
			ev.Commands += it.Count
		}
		u := &Untaken{Event: *n}
		if n.State {
			u.State, ev.Commands = state, int(n.Commands)
		}
		l.meter.untaken.Add(ev.Commands)
		l.divergences.add(u)
		log.Warn("the merge did not re-apply some commands; see Group.Divergences", "commands", ev.Commands)
	case core.EventForked, core.EventFollowed:
		ev.Kind = Forked
		l.meter.forks.Inc()
		if n.Lossy {
			log.Warn("the group continues without its lost majority; acknowledged commands may be missing", "reason", n.Reason, "commands", n.Commands)
		} else {
			log.Info("the group continues without the members that have ended; no command is lost", "reason", n.Reason, "commands", n.Commands)
		}
		l.endOutage()
	case core.EventQuorumLost:
		ev.Kind = QuorumLost
		l.state.change(func(s *State) { l.meter.quorumLost.Set(oneIf(!s.Fenced)) })
		if s := l.State(); !s.Online {
			ev.Reason = l.quorumReason(s, nil).Text
		}
		l.outage = outage{since: l.svc.now(), reason: ev.Reason}
	case core.EventQuorumRestored:
		ev.Kind = QuorumRegained
		if l.outage.told {
			l.log.Info("the group has a majority again")
		}
		l.endOutage()
	}
	l.events.emit(ev)
}

// mergeLevel is that of a warning if the history that gave way had commands: they took effect in another order than
// they were acknowledged.
func mergeLevel(n *core.Event) slog.Level {
	if n.Commands > 0 {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

func (l *loop) endOutage() {
	l.state.change(func(*State) { l.meter.quorumLost.Set(0) })
	l.outage = outage{}
}

// Diverged returns the latest news of commands that were not taken over, oldest first.
func (g *Group) Diverged() []*Untaken { return g.divergences.list() }

// Ask puts a question to the engine and waits for the answer. It fails like WaitState; the engine may still act on the
// question then.
func (g *Group) Ask(ctx context.Context, done <-chan struct{}, q *core.Request) (*core.Plan, error) {
	answer := make(chan core.Response, 1)
	q.Host = answer
	if err := g.put(q); err != nil {
		return nil, err
	}
	select {
	case a := <-answer:
		if a.Failure != "" {
			if s := g.State(); s.Reason != "" {
				a.Failure = strings.Replace(a.Failure, s.Reason, g.quorumReason(s, nil).Text, 1) // the engine knows less about it
			}
			return a.Plan, errors.New(a.Failure)
		}
		return a.Plan, nil
	case <-done:
		return nil, &Unanswered{ErrClosed}
	case <-g.over:
		return nil, &Unanswered{g.End()}
	case <-ctx.Done():
		return nil, &Unanswered{context.Cause(ctx)}
	}
}

// put hands a question to the loop. It fails if there will be no answer.
func (g *Group) put(q *core.Request) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leaving || g.mail.closed {
		return g.endLocked()
	}
	g.mail.in.asks = append(g.mail.in.asks, q)
	g.kickLocked()
	return nil
}

// Unanswered is why the wait for an answer ended before there was one.
type Unanswered struct{ Cause error }

func (e *Unanswered) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *Unanswered) Unwrap() error { return e.Cause }
