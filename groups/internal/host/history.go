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
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// HistoryName returns the short display name of a history, or an empty string for the zero ID.
func HistoryName(g core.HistoryID) string {
	if g == (core.HistoryID{}) {
		return ""
	}
	return fmt.Sprintf("%x", g[:5])
}

// outageLogDelay is how long quorum loss must last before it is logged. Brief quorum loss is normal while members shut
// down.
const outageLogDelay = time.Second

// outage is a period of quorum loss. The zero value means that there is a quorum.
type outage struct {
	since  time.Duration // start of the quorum loss
	reason string
	logged bool // whether the warning was logged
}

// checkOutage runs on each tick and logs lasting quorum loss.
func (l *loop) checkOutage(now time.Duration) {
	o := &l.outage
	lasting := o.since != 0 && now-o.since >= outageLogDelay
	if lasting && !o.logged && !l.State().Fenced { // a fenced group is offline on purpose
		o.logged = true
		if s := l.State(); !s.Online { // The cause, such as a rejected ticket, may have become known since.
			o.reason = l.OfflineReason(s)
		}
		l.log.Warn("the group has no quorum", "reason", o.reason)
	}
}

// handleHistoryEvent logs and emits an event about the group's history. state is the final state of a history that has
// just lost a merge, or nil.
func (l *loop) handleHistoryEvent(n *core.Event, state *transfer.FinalState) {
	ev := Event{
		From: HistoryName(n.From), Into: HistoryName(n.Into), Commands: int(n.Commands), Reason: n.Reason, Lost: n.Lost, Lossy: n.Lossy,
	}
	log := l.log.With("from", ev.From, "into", ev.Into)
	switch n.Kind {
	case core.EventAbsorbed:
		ev.Kind = Merged
		l.metrics.merges.Inc()
		logMerge(log, n, "another history of the group was merged into this one")
	case core.EventMerged:
		ev.Kind = Merged
		l.metrics.merges.Inc()
		logMerge(log, n, "this history of the group was merged into another one")
	case core.EventSaveCopy:
		l.saveCopy(*n)
		return
	case core.EventAbsorptionStored:
		l.removeTemporaryCopy(n.From)
		return
	case core.EventDropped:
		l.reportDropped(n)
		return
	case core.EventDivergence:
		ev.Kind, ev.Commands = Divergence, 0
		for _, it := range n.Items {
			ev.Commands += it.Count
		}
		u := &DivergenceRecord{Event: *n}
		if n.State {
			u.State, ev.Commands = state, int(n.Commands-n.Handover.Shared)
		}
		if ev.Commands == 0 {
			return
		}
		l.metrics.divergedCommands.Add(ev.Commands)
		l.Divergences.add(u)
		log.Warn("the merge did not re-apply some commands; see Group.Divergences", "commands", ev.Commands)
	case core.EventForked, core.EventFollowed:
		ev.Kind = Forked
		l.metrics.forks.Inc()
		if n.Lossy {
			log.Warn("the group continues without its lost quorum; acknowledged commands may be missing", "reason", n.Reason, "commands", n.Commands)
		} else {
			log.Info("the group continues without the members that have exited; no command is lost", "reason", n.Reason, "commands", n.Commands)
		}
		l.clearOutage()
	case core.EventSuperseded:
		l.log.Warn("the group was restored from a backup; this member discards its state, and the commands after the backup are lost", "from", ev.From, "commands", n.Commands)
		l.clearOutage()
		return // the reset emits an event
	case core.EventOldCopy:
		l.log.Warn("this member's store is an old copy, or its disk has lost synced writes, so it joins again as a new member", "evidence", n.Reason)
		return // the reset emits an event
	case core.EventDowntime:
		l.log.Warn("the group's time has jumped to this node's clock after a downtime; no other clock confirms it, see docs/internals/group-time.md", "downtime", n.Reason)
		return
	case core.EventQuorumLost:
		ev.Kind = QuorumLost
		l.state.update(func(s *State) { l.metrics.quorumLost.Set(oneIf(!s.Fenced)) })
		if s := l.State(); !s.Online {
			ev.Reason = l.quorumReason(s, nil).Text
		}
		l.outage = outage{since: l.svc.now(), reason: ev.Reason}
	case core.EventQuorumRestored:
		ev.Kind = QuorumRegained
		if l.outage.logged {
			l.log.Info("the group has a quorum again")
		}
		l.clearOutage()
	}
	l.Events.emit(ev)
}

// keepsState reports whether an event asks for the final state of a history that has commands that the winner lacks.
func keepsState(n *core.Event) bool {
	return n.Kind == core.EventDivergence && n.State && n.Commands > n.Handover.Shared
}

// logMerge logs a merge, with the number of all commands in the losing history.
func logMerge(log *slog.Logger, n *core.Event, what string) {
	how := ": the merge policy handles the commands that only the loser had"
	if n.Lossy {
		how = ": the loser's commands were not applied again"
	}
	log.Log(context.Background(), mergeLevel(n), what+how, "commands", n.Commands)
}

// mergeLevel returns the log level of a merge. It is a warning if the losing history had commands, because they took
// effect in a different order than they were acknowledged in.
func mergeLevel(n *core.Event) slog.Level {
	if n.Commands > 0 {
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

func (l *loop) clearOutage() {
	l.state.update(func(*State) { l.metrics.quorumLost.Set(0) })
	l.outage = outage{}
}

// Request passes a request to the engine and waits for the response. If it stops waiting for one of the reasons of
// WaitState or because the loop stays blocked, it returns a *NoResponseError, and the engine may still act on the request.
func (g *Group) Request(ctx context.Context, done <-chan struct{}, q *core.Request) (*core.Plan, error) {
	response := make(chan core.Response, 1)
	q.Host = response
	if err := g.enqueueRequest(q); err != nil {
		return nil, err
	}
	select {
	case a := <-response:
		if a.Failure != "" {
			if s := g.State(); s.Reason != "" {
				// add the details that the engine lacks
				a.Failure = strings.Replace(a.Failure, s.Reason, g.quorumReason(s, nil).Text, 1)
			}
			return a.Plan, errors.New(a.Failure)
		}
		return a.Plan, nil
	case <-done:
		return nil, &NoResponseError{ErrClosed}
	case <-g.watchdog.aborted():
		return nil, &NoResponseError{g.watchdog.abortError()}
	case <-ctx.Done():
		return nil, &NoResponseError{context.Cause(ctx)}
	}
}

// enqueueRequest passes a request to the loop. It returns an error if the group is leaving, has stopped or stays blocked.
func (g *Group) enqueueRequest(q *core.Request) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.leaving || g.mailbox.closed {
		return g.closedErrorLocked()
	}
	if q.Kind != core.RequestCancel && chans.Ready(g.watchdog.abort) {
		return errBlocked
	}
	g.mailbox.in.requests = append(g.mailbox.in.requests, q)
	g.roles.startLoopLocked()
	return nil
}

// NoResponseError reports that the wait for a response was interrupted.
type NoResponseError struct{ Cause error }

func (e *NoResponseError) Error() string { return e.Cause.Error() }

// Unwrap returns the cause.
func (e *NoResponseError) Unwrap() error { return e.Cause }
