package groups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// JoinElection joins a group without state, which only elects a leader; see [Group.Lead]. It has the options and the
// errors of [Join].
func JoinElection(net *mosaik.Network, key Key, opts ...Option) (*Group[struct{}, struct{}, struct{}], error) {
	return Join(net, key, func() election { return election{} }, opts...)
}

// election is the state machine of JoinElection. It is a Snapshotter so that its log can be compacted.
type election struct{}

func (election) Signature() id.ID                      { return id.Of("mosaik election v1") }
func (election) Apply(ApplyContext, struct{}) struct{} { return struct{}{} }
func (election) Query(struct{}) struct{}               { return struct{}{} }
func (election) Snapshot() (View, error)               { return BytesView(nil), nil }
func (election) Restore(io.Reader) error               { return nil }

// Lead calls work each time this member becomes the leader. The context of work ends when the member stops leading or
// goes offline, and work must then return. If work returns nil, it is called again at the next leadership. It runs in
// the caller's goroutine, and starts once this member has applied all acknowledged commands, so its weak queries see them.
//
// After a transfer, Close or Leave, the next leader starts work once the previous call has returned. It waits for up to the
// shutdown limit of [mosaik.Network.Close], and so do Close and Leave, unless work calls them in its own goroutine. Commands
// do not wait.
//
// Work may pass its own context to [Group.LeadershipTransfer] and [Group.Leave]; the end of the leadership does not cancel these calls.
//
// A leader that is paused or partitioned learns late that it was replaced, so two members can briefly both run work.
// token is a fencing token with which a resource can reject the earlier one: it is higher than all earlier tokens for the
// group's key. It is a committed [Group.Time], so it keeps growing after a recovery, after a restart from disk and with a
// [Predecessor], even if clocks are wrong. If the group starts without its latest state, for example because all members
// were in memory and have stopped, the clocks of the new voters must have passed the time of the last token. The
// histories of a split brain issue tokens independently.
//
// Lead returns when ctx is done, the group is closed, or work fails for another reason than the end of its context. The
// error wraps the context's cause, [ErrClosed] or the cause of the group's failure, or it is the error of work. Lead
// attributes any error that work returns after the end of its context to that end.
//
// A leader that is not in Lead, or whose work has failed or is stuck, transfers leadership to a voter that waits in Lead. If there is
// none, the status has a note, and another call of Lead continues with a new token.
//
// A member can be in several calls of Lead. It keeps the leadership while one of their functions works, even if another one fails or is
// stuck. A function works while it runs and is not stuck. If it starts within 10 s of a failure on its member, it counts as
// working only after it has run for 10 s.
func (g *handle) Lead(ctx context.Context, work func(ctx context.Context, token uint64) error) error {
	const op = "groups: lead"
	if work == nil {
		return errors.New(op + ": work is nil")
	}
	call, failed := g.host.StartLead(), false
	defer func() { call.End(failed) }()
	for {
		if err := g.checkUsable(ctx); err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
		s, err := g.host.WaitState(ctx, g.done, isOnlineLeader)
		if err != nil {
			return fmt.Errorf("%s: %w", op, err)
		}
		failed = true // also if work panics
		if err := g.leadOnce(ctx, call, s, work); err != nil {
			return err
		}
		failed = false
	}
}

func isOnlineLeader(s *host.State) bool { return isLeader(s) && s.Online }

// leadOnce runs work for the leadership that start shows. It returns an error only if work fails during that leadership.
func (g *handle) leadOnce(ctx context.Context, call *host.LeadCall, start *host.State, work func(context.Context, uint64) error) error {
	deposed := func(s *host.State) bool {
		return !isOnlineLeader(s) || s.Term != start.Term || s.HistoryID != start.HistoryID
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(context.WithValue(ctx, deposedKey{g.host}, deposed))
	defer cancel()
	watcher.Go(func() {
		defer cancel()
		_, _ = g.host.WaitState(ctx, g.done, deposed) // Lead reports the error
	})
	ended := func() bool { return g.checkUsable(ctx) != nil || deposed(g.host.State()) } // the watcher may lag

	err := call.Run(ctx, cancel, func() error {
		token, err := g.host.FencingToken(ctx, g.done)
		if err == nil { // a new leader may not have applied the commands of its predecessors yet
			err = g.awaitReadIndex(ctx, "groups: lead", nil)
		}
		if err != nil { // Lead retries, because the member stays the leader if a Leave in progress fails.
			chans.WaitFor(host.Tick, ctx.Done())
			cancel()
		}
		if ended() {
			return nil
		}
		return work(ctx, token)
	})
	switch {
	case ended():
		return nil
	case err != nil:
		return err
	}
	<-ctx.Done()
	return nil
}

// deposedKey is the context key of the function that tells whether the leadership of a call of work has ended.
type deposedKey struct{ group *host.Group }

// outlastLeadership returns ctx without the cancellation at the end of the leadership, if it belongs to a call of work. A transfer or a
// Leave would otherwise cancel itself.
func (g *handle) outlastLeadership(ctx context.Context) (_ context.Context, stop func()) {
	deposed, isWork := ctx.Value(deposedKey{g.host}).(func(*host.State) bool)
	if !isWork || ctx.Err() != nil {
		return ctx, func() {}
	}
	lasting, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stopWatching := context.AfterFunc(ctx, func() {
		if !deposed(g.host.State()) {
			cancel(context.Cause(ctx))
		}
	})
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		deadline = time.Now().Add(defaultLeaveTimeout)
	}
	limited, stopTimer := context.WithDeadline(lasting, deadline)
	return limited, func() {
		stopWatching()
		stopTimer()
		cancel(nil)
	}
}
