package member

import (
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// enqueueTick sends one tick with its job. The command has the types of the template, which need not be the handle's.
func (t *scheduleTicker) enqueueTick(ctx context.Context, schema *replica.Schema, s *replica.StoredSchedule, ticks schedule.Schedule, tick time.Time) (*exchange.Reply, error) {
	instant := schedule.EncodeTick(ticks, tick)
	if s.Unique {
		return t.enqueueUnique(ctx, schema, s, instant)
	}
	key, err := keyAt(schema, s.Key, tick)
	if err != nil {
		return nil, err
	}
	var exists, completed bool
	t.coll.inspect(func(m *stateMachine) {
		_, exists = m.data.Queue().Get(key)
		_, completed = m.data.Queue().Completed(key, instant)
	})
	if !exists && !completed {
		cmd := s.TickCommand(schema, instant, key)
		cmd.If = []replica.Check{{Key: replica.Text(key)}} // the local replica may be stale
		return t.propose(ctx, cmd)
	}
	key, err = coding.AppendToKey(schema.Key, key, "@"+s.Name) // another schedule has the same key and tick
	if err != nil {
		return nil, err
	}
	return t.propose(ctx, s.TickCommand(schema, instant, key))
}

// enqueueUnique sends a tick of a unique template. If the job replaces a dead letter, the command copies the dead letter to
// another key.
func (t *scheduleTicker) enqueueUnique(ctx context.Context, schema *replica.Schema, s *replica.StoredSchedule, instant int64) (*exchange.Reply, error) {
	c := t.coll
	var previous replica.Row
	var job replica.Job
	err := c.readQueue(ctx, false, func(r *replica.Replica) {
		previous, _ = r.Queue().Get(s.Key)
		job = r.Queue().Job(s.Key).AsOf(c.Now())
	})
	if err != nil {
		return nil, err
	}
	cmd := s.TickCommand(schema, instant, s.Key)
	switch {
	case job.State == replica.JobTaken: // the job could fail before the command is applied, and would then be replaced
		cmd.Do = cmd.Do[:1]
	case job.State == replica.JobFailed && c.Types.HasStringKeys() && previous.Value.Type == s.Type:
		key, err := keyAt(schema, s.Key, time.Unix(0, job.Since))
		if err != nil {
			return nil, err
		}
		cmd.Do = slices.Insert(cmd.Do, 1,
			replica.Op{Act: replica.Push, Key: replica.Text(key), To: replica.TopPriority, Value: replica.Text(previous.Value.Data)},
			replica.Op{Act: replica.SetPriority, Key: replica.Text(key), To: replica.Text(previous.Priority)})
	}
	res, err := t.propose(ctx, cmd)
	if err == nil && res.Problem == replica.None && job.State == replica.JobFailed {
		t.logger.Warn("the previous job of a unique schedule has failed", "schedule", s.Name, "attempts", job.Attempts, "worker", job.Worker,
			"err", names.ParseFailure(job.LastError).Message)
	}
	return res, err
}

func (t *scheduleTicker) propose(ctx context.Context, cmd replica.Command) (*exchange.Reply, error) {
	res, err := t.coll.propose(ctx, &proposal{kind: memberWrite, command: cmd})
	if err == nil && res.Value.Problem == replica.QueueFull {
		err = fault.ErrNoRoom
	}
	return res.Value, err
}

// keyAt appends "@" and a time to an encoded string key.
func keyAt(schema *replica.Schema, key string, at time.Time) (string, error) {
	return coding.AppendToKey(schema.Key, key, "@"+at.UTC().Format(time.RFC3339Nano))
}
