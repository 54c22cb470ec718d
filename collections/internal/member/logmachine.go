package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// logMachine is the state machine of a log. It is a separate type because only a log is a groups.PartKeeper.
type logMachine struct{ *stateMachine }

// UseParts implements groups.PartKeeper.
func (m logMachine) UseParts(p *groups.Parts) { m.parts, m.data.Log().Store = p, erasingParts{p} }

// Restore implements groups.Snapshotter. The previous process may have stopped before it had erased the removed items.
func (m logMachine) Restore(r io.Reader) error {
	err := m.stateMachine.Restore(r)
	if err == nil && m.data.Log().Floor() > 1 {
		m.parts.Erase()
	}
	return err
}

// erasingParts erases all copies of the items of a deleted part from the disk.
type erasingParts struct{ *groups.Parts }

// Delete implements replica.PartStore.
func (p erasingParts) Delete(key uint64) {
	p.Parts.Delete(key)
	p.Erase()
}

// raftLogBytes limits the Raft log of a log's group, which holds a second copy of the latest items.
const raftLogBytes = 64 << 20

// joinLog joins the group of a log.
func joinLog(net *mosaik.Network, key groups.Key, i *instance, opts []groups.Option) (*groups.Group[replica.Command, coding.Query, *exchange.Reply], error) {
	opts = append([]groups.Option{groups.WithRetention(groups.Retention{MaxBytes: raftLogBytes})}, opts...)
	return groups.Join(net, key, func() logMachine { return logMachine{newStateMachine(engine.KindLog, i)} }, opts...)
}

var errNotALog = fault.NotApplied(errors.New("the collection is not a log"))

// viewLog takes a view of a log. If also is not nil, it is called with the same state.
func (c *replicaView) viewLog(ctx context.Context, consistency groups.Consistency, also func(*stateMachine)) (*logread.View, error) {
	v := new(logread.View)
	if c.Kind != engine.KindLog {
		return v, errNotALog
	}
	return v, c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		r := m.data
		v.Set(ctx, r.Log().View(), m.parts, r.Schema().Types, max(c.Now(), r.Applied().Time), r.History().RolledBack())
		if also != nil {
			also(m)
		}
	}), consistency)
}

// readLog calls read with a view of the log, and again with a new view if a part is removed while read runs.
func (c *replicaView) readLog(ctx context.Context, consistency groups.Consistency, also func(*stateMachine), read func(*logread.View) error) error {
	for attempt := 0; ; attempt++ {
		v, err := c.viewLog(ctx, consistency, also)
		if err == nil {
			err = read(v)
		}
		if !errors.Is(err, groups.ErrNoPart) {
			return err
		}
		if attempt > 0 { // the state machine is being replaced; the next query reports a canceled context
			c.Sleep(ctx, 10*time.Millisecond)
		}
	}
}

// pollLog calls check after each command until it is done or the timeout has passed. check may also return a group's
// time at which it must be called again. After the timeout, pollLog fails with groups.ErrOffline if this member is offline,
// so that a client moves to another member.
func (c *replicaView) pollLog(ctx context.Context, timeout time.Duration, check func() (done bool, again int64, err error)) error {
	for deadline := time.Now().Add(timeout); ; {
		committed := c.group.When().Committed()
		done, again, err := check()
		if done || err != nil {
			return err
		}
		wait := time.Until(deadline)
		if wait <= 0 {
			if s := c.group.Status(); !s.Online {
				return fmt.Errorf("collections: log %q: %w: %s", c.Name, groups.ErrOffline, s.Reason)
			}
			return nil
		}
		if again != 0 {
			wait = min(wait, max(time.Duration(again-c.Now()), 0)+time.Millisecond)
		}
		timer, cancel := context.WithTimeout(ctx, wait)
		_, err = committed.Changed(timer)
		timedOut := timer.Err() != nil && ctx.Err() == nil
		cancel()
		if err != nil && !timedOut {
			return err
		}
	}
}

var errObsoleteRewrite = errors.New("the part has changed since it was read")

// executeCleanup executes a command, which removes expired entries like every command. In a log, the command also rewrites a part that
// holds removed items, if that is due.
func executeCleanup(ctx context.Context, c *member) error {
	var cmd replica.Command
	var readErr error
	if c.Kind == engine.KindLog {
		cmd, readErr = rewriteCommand(ctx, c)
	}
	res, err := c.propose(ctx, &proposal{kind: control, command: cmd})
	if err == nil && len(cmd.Do) > 0 && !res.Value.OK {
		err = errObsoleteRewrite
	}
	return cmp.Or(err, readErr)
}

// rewriteCommand returns the command with the replica.RewritePart that is due, or else an empty command.
func rewriteCommand(ctx context.Context, c *member) (cmd replica.Command, err error) {
	var history uint64
	err = c.readLog(ctx, groups.Weak, func(m *stateMachine) { history = m.data.History().Number() }, func(v *logread.View) error {
		v.ReadBestEffort() // another member rewrites a part that is damaged here
		op, due, err := v.NextRewrite(v.Read, v.Now, history)
		if due {
			cmd = replica.NewCommand(0, op)
		}
		return err
	})
	return cmd, err
}
