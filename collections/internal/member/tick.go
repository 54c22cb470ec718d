package member

import (
	"context"
	"log/slog"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// skipLogInterval limits the messages about the skipped ticks of one unique schedule.
const skipLogInterval = 10 * time.Minute

// enqueueTicks sends consecutive ticks with their jobs. The command has the types of the template, which need not be the handle's.
func (r *tickRunner) enqueueTicks(ctx context.Context, schema *replica.Schema, s *replica.StoredSchedule, ticks []time.Time) (*exchange.Reply, error) {
	instant := schedule.EncodeTick(r.ticks, ticks[len(ticks)-1])
	if s.Unique {
		return r.enqueueUnique(ctx, schema, s, instant, len(ticks))
	}
	keys := make([]string, len(ticks))
	var checks []replica.Check
	for i, tick := range ticks {
		key, err := jobqueue.KeyAt(schema.Key, s.Key, tick)
		if err != nil {
			return nil, err
		}
		var exists, completed bool
		r.coll.inspect(func(m *stateMachine) {
			_, exists = m.data.Queue().Get(key)
			_, completed = m.data.Queue().Completed(key, tick.UnixNano())
		})
		if !exists && !completed {
			checks = append(checks, replica.Check{Key: replica.Text(key)}) // the local replica may be stale
		} else if key, err = coding.AppendToKey(schema.Key, key, "@"+s.Name); err != nil { // another schedule has the same key and tick
			return nil, err
		}
		keys[i] = key
	}
	cmd := s.TickCommand(schema, instant, keys...)
	cmd.If = checks
	return r.propose(ctx, cmd)
}

// enqueueUnique sends n ticks of a unique template, of which at most one creates a job. It moves a dead letter with the job's
// key aside, or fails if the keys are not strings.
func (r *tickRunner) enqueueUnique(ctx context.Context, schema *replica.Schema, s *replica.StoredSchedule, instant int64, n int) (*exchange.Reply, error) {
	c := r.coll
	var previous replica.Row
	var job replica.Job
	var exists bool
	var previousType string
	read := func(data *replica.Replica) {
		previous, exists = data.Queue().Get(s.Key)
		previousType = data.Schema().Type(previous.Value.Type)
		job = data.Queue().Job(s.Key).AsOf(c.Now())
	}
	// A linearizable read costs a round trip. If there is no previous job, a check in the command detects a stale replica instead.
	err := c.readQueue(ctx, true, read)
	if err == nil && exists {
		err = c.readQueue(ctx, false, read)
	}
	if err != nil {
		return nil, err
	}
	cmd := s.TickCommand(schema, instant, s.Key)
	switch {
	case !exists:
		cmd.If = []replica.Check{{Key: replica.Text(s.Key)}}
	case job.State != replica.JobFailed: // the job could fail before the command is applied, and would then be replaced
		cmd.Do = cmd.Do[:1]
	case !c.Types.HasStringKeys():
		return nil, fault.DeadLetter(c.Coder.KeyText(s.Key))
	default:
		typ := replica.RowType{Key: schema.Key, Priority: schema.Priority, Value: previousType}
		err := jobqueue.MoveDeadLetter(&cmd, typ, replica.JobRow{Row: previous, Job: job}, func(cmd replica.Command) error {
			_, err := r.propose(ctx, cmd)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	res, err := r.propose(ctx, cmd)
	if err != nil || res.Problem != replica.None {
		return res, err
	}
	if job.State == replica.JobFailed {
		r.logger.Warn("the previous job of a unique schedule has failed", "schedule", s.Name, "attempts", job.Attempts, "worker", job.Worker,
			"err", names.ParseFailure(job.LastError).Message)
	}
	if res.Count > 0 {
		n--
	} else {
		r.logSkip(ctx, exists, job)
	}
	c.instance.metrics.uniqueSkips.Add(n)
	return res, nil
}

// logSkip logs that a tick of a unique template has created no job, at most once per skipLogInterval.
func (r *tickRunner) logSkip(ctx context.Context, unfinished bool, job replica.Job) {
	level, reason := slog.LevelInfo, completedReason // the template asks for these skips
	if unfinished {
		level, reason = slog.LevelWarn, unfinishedReason(job)
	}
	if time.Since(r.skipLoggedAt) >= skipLogInterval && r.logger.Enabled(ctx, level) {
		r.skipLoggedAt = time.Now()
		r.logger.Log(ctx, level, "skipped a tick of a unique schedule", "schedule", r.name, "reason", reason)
	}
}

func (r *tickRunner) propose(ctx context.Context, cmd replica.Command) (*exchange.Reply, error) {
	res, err := r.coll.propose(ctx, &proposal{kind: memberWrite, command: cmd})
	if err == nil && res.Value.Problem == replica.QueueFull {
		err = fault.ErrNoRoom
	}
	return res.Value, err
}
