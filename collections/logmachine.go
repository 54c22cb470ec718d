package collections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// logMachine is the state machine of a log. It is a separate type because a groups.PartKeeper makes the node's store
// unreadable for earlier releases.
type logMachine struct{ *stateMachine }

// UseParts implements groups.PartKeeper.
func (m logMachine) UseParts(p *groups.Parts) { m.parts, m.data.Log().Store = p, p }

// raftLogBytes limits the Raft log of a log's group, which holds a second copy of the latest items.
const raftLogBytes = 64 << 20

// initLog records that a log has managed jobs and deduplicates writes from the start, because no earlier release can join it.
func (i *instance) initLog() {
	i.managed.Store(true)
	i.deduplicates.Store(true)
}

// joinLog joins the group of a log.
func joinLog(net *mosaik.Network, key groups.Key, i *instance, opts []groups.Option) (*groups.Group[replica.Command, query, *result], error) {
	i.initLog()
	opts = append([]groups.Option{groups.WithRetention(groups.Retention{MaxBytes: raftLogBytes})}, opts...)
	return groups.Join(net, key, func() logMachine { return logMachine{newStateMachine(kindLog, i)} }, opts...)
}

// logView is an immutable view of the items in the local replica. Reading it does not block the state machine.
type logView struct {
	replica.LogView
	// types holds the versions of the value type; see replica.Schema.Types.
	types []string
	// now is the group's time at which the view was taken, in Unix nanoseconds.
	now int64
	// read reads the parts. It fails with groups.ErrNoPart if a part has been removed since the view was taken.
	read  replica.PartReader
	parts *groups.Parts
}

// repairTimeout limits how long a read waits for a damaged part to be fetched from another member.
const repairTimeout = 10 * time.Second

var errNotALog = notApplied(errors.New("the collection is not a log"))

// viewLog takes a view of a log. If also is not nil, it is called with the same state.
func (c *replicaView) viewLog(ctx context.Context, consistency groups.Consistency, also func(*stateMachine)) (*logView, error) {
	v := new(logView)
	if c.kind != kindLog {
		return v, errNotALog
	}
	return v, c.runQuery(ctx, queryFunc(func(m *stateMachine) {
		v.LogView, v.types, v.now = m.data.Log().View(), m.data.Schema().Types, max(c.now(), m.data.Applied().Time)
		v.read, v.parts = partReader(ctx, m.parts, repairTimeout), m.parts
		if also != nil {
			also(m)
		}
	}), consistency)
}

// readBestEffort makes reads of a damaged part fail immediately.
func (v *logView) readBestEffort(ctx context.Context) { v.read = partReader(ctx, v.parts, 0) }

// readLog calls read with a view of the log, and again with a new view if a part is removed while read runs.
func (c *replicaView) readLog(ctx context.Context, consistency groups.Consistency, also func(*stateMachine), read func(*logView) error) error {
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

// partReader returns a reader that waits for up to the timeout until a damaged part is repaired.
func partReader(ctx context.Context, parts *groups.Parts, timeout time.Duration) replica.PartReader {
	return func(key uint64, buf []byte, position int64) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		part, err := parts.Open(key)
		if err != nil {
			return err
		}
		defer part.Close()
		_, damage := part.ReadAt(buf, position)
		if !errors.Is(damage, groups.ErrPartDamaged) {
			return damage
		}
		repair, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		switch err = part.Wait(repair); {
		case err == nil:
			_, err = part.ReadAt(buf, position)
			return err
		case repair.Err() == nil || ctx.Err() != nil:
			return err
		default:
			return fmt.Errorf("collections: no member has repaired the items from offset %d on: %w", key, damage)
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
