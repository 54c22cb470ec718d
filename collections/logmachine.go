package collections

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// logMachine is the state machine of a log. It is a separate type because a groups.PartKeeper makes the node's store
// unreadable for earlier releases.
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
func joinLog(net *mosaik.Network, key groups.Key, i *instance, opts []groups.Option) (*groups.Group[replica.Command, query, *result], error) {
	i.setFormat(replica.FormatDeduplicated) // no earlier release can join a log
	opts = append([]groups.Option{groups.WithRetention(groups.Retention{MaxBytes: raftLogBytes})}, opts...)
	return groups.Join(net, key, func() logMachine { return logMachine{newStateMachine(kindLog, i)} }, opts...)
}

var errNotALog = notApplied(errors.New("the collection is not a log"))

// viewLog takes a view of a log. If also is not nil, it is called with the same state.
func (c *replicaView) viewLog(ctx context.Context, consistency groups.Consistency, also func(*stateMachine)) (*logread.View, error) {
	v := new(logread.View)
	if c.kind != kindLog {
		return v, errNotALog
	}
	return v, c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		v.Set(ctx, m.data, m.parts, c.backend.now())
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
			c.sleep(ctx, 10*time.Millisecond)
		}
	}
}

// logPollTimeout is how long a member holds a request for which it has nothing yet.
const logPollTimeout = 5 * time.Second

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
				return fmt.Errorf("collections: log %q: %w: %s", c.name, groups.ErrOffline, s.Reason)
			}
			return nil
		}
		if again != 0 {
			wait = min(wait, max(time.Duration(again-c.now()), 0)+time.Millisecond)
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
