package jobqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// jobWriter executes the writes to jobs that need no claim in this process.
type jobWriter struct{ Collection *engine.Collection }

// txnJobs implements Queue within a transaction, which can write jobs but cannot claim them.
type txnJobs struct{ jobWriter }

// InTxn returns the jobs of a transaction's collection.
func InTxn(c *engine.Collection) Queue { return txnJobs{jobWriter{c}} }

var (
	errClaimInTxn   = errors.New("a job cannot be taken within a transaction")
	errWorkersInTxn = errors.New("workers and schedules cannot run within a transaction")
)

func (t txnJobs) Enqueue(ctx context.Context, jobs []Request) (engine.Outcome, error) {
	return t.enqueueJobs(ctx, jobs, func(int) {})
}

func (t txnJobs) Take(context.Context, time.Duration) (Job, error) {
	return nil, engine.Reject(t.Collection.Backend, errClaimInTxn)
}

func (t txnJobs) RunPool(ctx context.Context, pool Pool, _ TakeFunc) error {
	if _, err := pool.resolve(); err != nil {
		return err
	}
	return t.rejectRun(ctx)
}

func (t txnJobs) RunPeriodic(ctx context.Context, p schedule.Periodic, _ func(time.Time) []Request) error {
	if _, err := p.Resolve(); err != nil {
		return err
	}
	return t.rejectRun(ctx)
}

// rejectRun aborts the transaction. Like every pool and schedule, it returns nil if ctx is done.
func (t txnJobs) rejectRun(ctx context.Context) error {
	err := engine.Reject(t.Collection.Backend, errWorkersInTxn)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// ApplyToFailed implements Queue.
func (w jobWriter) ApplyToFailed(ctx context.Context, act replica.Action) (engine.Outcome, error) {
	id, err := w.Collection.WriteID(ctx)
	if err != nil {
		return engine.Outcome{}, err
	}
	total, version, failedBy := 0, w.Collection.Backend.Version(), int64(math.MaxInt64)
	request := replica.NewCommand(0, replica.FailedJobsOp(act, failedBy))
	for step := uint64(0); ; step++ {
		cmd := replica.NewCommand(0, replica.FailedJobsOp(act, failedBy))
		cmd.Identity = id.Identity(&request, step)
		res, v, err := w.Collection.Apply(ctx, cmd)
		if err != nil {
			return engine.CountOutcome(total, version, false), err
		}
		total, version = total+res.Count, v
		if res.Count < replica.FailedBatchSize {
			return engine.CountOutcome(total, version, res.Replayed), nil
		}
		failedBy = min(failedBy, w.Collection.Backend.AppliedTime())
	}
}

// Request is the untyped form of a JobSpec.
type Request struct {
	engine.Request
	Unique    bool
	UniqueFor time.Duration
}

// DoneAndEnqueue implements Job.
func (j *ClaimedJob) DoneAndEnqueue(ctx context.Context, next []Request) error {
	ops, err := j.claimer.appendEnqueues([]replica.Op{j.completeOp()}, next)
	if err != nil {
		return err
	}
	return j.complete(j.claimer.Collection.Spans().ForwardJobTrace(ctx, j.claim.Origin.Trace), ops...)
}

// Enqueue implements Queue.
func (c *Claimer) Enqueue(ctx context.Context, jobs []Request) (engine.Outcome, error) {
	return c.enqueueJobs(ctx, jobs, c.expectJobs)
}

// enqueueJobs executes an Enqueue. It calls announce before it sends ready jobs.
func (w jobWriter) enqueueJobs(ctx context.Context, jobs []Request, announce func(n int)) (engine.Outcome, error) {
	if len(jobs) == 0 && w.Collection.SkipsEmptyWrite(ctx) {
		return engine.CountOutcome(0, w.Collection.Backend.Version(), false), nil
	}
	if err := w.Collection.PrepareWrite(ctx); err != nil {
		return engine.Outcome{}, err
	}
	if len(jobs) > 0 {
		if _, err := w.Collection.PrepareRequest(ctx, &jobs[0].Request); err != nil {
			return engine.CountOutcome(0, w.Collection.Backend.Version(), false), fmt.Errorf("job 0: %w", err)
		}
	}
	for i := range jobs {
		if err := w.Collection.ReadSeen(ctx, &jobs[i].Request); err != nil {
			return engine.Outcome{}, fmt.Errorf("job %d: %w", i, err)
		}
	}
	ops, err := w.appendEnqueues(nil, jobs)
	if err != nil || len(ops) == 0 && !engine.IsStep(ctx) {
		return engine.CountOutcome(0, w.Collection.Backend.Version(), false), err
	}
	w.Collection.Local.HasEnqueued.Store(true)
	if len(ops) > 0 && ops[0].TTL == 0 {
		announce(len(ops))
	}
	id, err := w.Collection.WriteID(ctx)
	if err != nil {
		return engine.Outcome{}, err
	}
	cmd := w.Collection.Coder.Command(ops...)
	cmd.Identity = id.Identity(&cmd, 0)
	res, version, err := w.apply(ctx, cmd)
	if err == nil && res.Problem == replica.QueueFull {
		return engine.Outcome{}, engine.Reject(w.Collection.Backend, fault.ErrNoRoom)
	}
	return engine.CountOutcome(res.Count, version, res.Replayed), err
}

// appendEnqueues encodes jobs and appends their operations.
func (w jobWriter) appendEnqueues(ops []replica.Op, jobs []Request) ([]replica.Op, error) {
	for i := range jobs {
		op, err := w.Collection.Coder.EncodeRequest(&jobs[i].Request)
		if err != nil {
			return nil, fmt.Errorf("job %d: %w", i, err)
		}
		ops = append(ops, replica.EnqueueOp(op, jobs[i].Unique, jobs[i].UniqueFor))
	}
	return ops, nil
}

// Administer implements Queue.
func (w jobWriter) Administer(ctx context.Context, ops ...replica.Op) (engine.Outcome, error) {
	res, version, err := w.Collection.ApplyIdentified(ctx, replica.NewCommand(0, ops...))
	if ops[0].Act == replica.PurgeCompleted {
		return engine.CountOutcome(res.Added, version, res.Replayed), err
	}
	return engine.CountOutcome(res.Count, version, res.Replayed), err
}

// Purge implements Queue.
func (w jobWriter) Purge(ctx context.Context, state replica.JobState) (engine.Outcome, error) {
	switch state {
	case replica.JobReady, replica.JobDelayed:
		return w.Administer(ctx, replica.PurgeJobsOp(state))
	case replica.JobFailed:
		return w.ApplyToFailed(ctx, replica.PurgeFailed)
	case exchange.JobCompleted:
		return w.Administer(ctx, replica.Op{Act: replica.PurgeCompleted})
	default:
		return engine.Outcome{}, engine.Reject(w.Collection.Backend, fmt.Errorf("%s jobs cannot be purged", exchange.JobStateName(state)))
	}
}

const minResultBytes = 1 << 20

// ResolvePolicy validates the policy of a queue and fills in its defaults.
func ResolvePolicy(p collectionadmin.JobPolicy) (replica.Policy, error) {
	p = p.WithDefaults()
	p.Jitter = max(p.Jitter, 0)

	var err error
	switch {
	case p.MaxAttempts < 0:
		err = fmt.Errorf("invalid JobPolicy.MaxAttempts: %d is negative", p.MaxAttempts)
	case p.Backoff < replica.MinBackoff || p.Backoff > replica.MaxBackoff:
		err = fmt.Errorf("invalid JobPolicy.Backoff: %v is not between 1ms and 365 days", p.Backoff)
	case p.MaxBackoff < p.Backoff || p.MaxBackoff > replica.MaxBackoff:
		err = fmt.Errorf("invalid JobPolicy.MaxBackoff: %v is not between Backoff (%v) and 365 days", p.MaxBackoff, p.Backoff)
	case !(p.Multiplier >= 1 && p.Multiplier*100 <= replica.MaxFactorPercent):
		err = fmt.Errorf("invalid JobPolicy.Multiplier: %v is not between 1 and 100", p.Multiplier)
	case !(p.Jitter <= 1):
		err = fmt.Errorf("invalid JobPolicy.Jitter: %v is not at most 1", p.Jitter)
	case p.FailedTTL < 0:
		err = fmt.Errorf("invalid JobPolicy.FailedTTL: %v is negative", p.FailedTTL)
	case p.MaxFailed < 0:
		err = fmt.Errorf("invalid JobPolicy.MaxFailed: %d is negative", p.MaxFailed)
	case p.ResultTTL < 0:
		err = fmt.Errorf("invalid JobPolicy.ResultTTL: %v is negative", p.ResultTTL)
	case p.MaxResultBytes < minResultBytes:
		err = fmt.Errorf("invalid JobPolicy.MaxResultBytes: %d is less than 1 MiB", p.MaxResultBytes)
	}
	if err != nil {
		return replica.Policy{}, err
	}
	var results replica.ResultPolicy
	if p.ResultTTL > 0 {
		results = replica.ResultPolicy{TTL: p.ResultTTL, MaxBytes: p.MaxResultBytes}
	}
	return replica.Policy{
		MaxAttempts: uint64(p.MaxAttempts), InitialBackoff: p.Backoff, MaxBackoff: p.MaxBackoff,
		FactorPercent: int(math.Round(p.Multiplier * 100)), JitterPercent: int(math.Round(p.Jitter * 100)),
		FailedTTL: p.FailedTTL, MaxFailed: cmp.Or(uint64(p.MaxFailed), replica.KeepFailedJobs), Results: results,
	}, nil
}

// JobPolicyOf converts a stored policy.
func JobPolicyOf(p replica.Policy) collectionadmin.JobPolicy {
	if p.MaxFailed == replica.KeepFailedJobs {
		p.MaxFailed = 0
	}
	return collectionadmin.JobPolicy{
		MaxAttempts: int(min(p.MaxAttempts, math.MaxInt)), Backoff: p.InitialBackoff, MaxBackoff: p.MaxBackoff,
		Multiplier: float64(p.FactorPercent) / 100, Jitter: cmp.Or(float64(p.JitterPercent)/100, -1),
		FailedTTL: p.FailedTTL, MaxFailed: int(min(p.MaxFailed, math.MaxInt)), ResultTTL: p.Results.TTL, MaxResultBytes: p.Results.MaxBytes,
	}
}

// SetPolicy implements Queue.
func (w jobWriter) SetPolicy(ctx context.Context, p collectionadmin.JobPolicy) (groups.Index, error) {
	resolved, err := ResolvePolicy(p)
	if err != nil {
		return 0, engine.Reject(w.Collection.Backend, err)
	}
	_, version, err := w.Collection.ApplyIdentified(ctx, replica.NewCommand(0, replica.SetPolicyOp(resolved)))
	return version, err
}

// maxTemplateSize limits the encoded key, priority and value of a schedule's template, in bytes.
const maxTemplateSize = 256 << 10

// SetSchedule implements Queue.
func (w jobWriter) SetSchedule(ctx context.Context, spec schedule.Spec, template Request) error {
	c := w.Collection
	spec, err := spec.Resolve()
	if err != nil {
		return engine.Reject(c.Backend, err)
	}
	if err := c.EnsureDeclared(ctx); err != nil {
		return err
	}
	push, err := c.Coder.EncodeRequest(&template.Request)
	if err != nil {
		return err
	}
	if push.Size() > maxTemplateSize {
		return engine.Reject(c.Backend, fmt.Errorf("the template has %d bytes, and the limit is %d: %w", push.Size(), maxTemplateSize, groups.ErrTooLarge))
	}
	d := replica.ScheduleDefinition{
		Timing: spec.Timing(), CatchUp: spec.CatchUp, Key: string(push.Key), Priority: string(push.To), Value: string(push.Value),
		Delay: time.Duration(push.TTL), Unique: template.Unique, UniqueFor: template.UniqueFor,
	}
	switch {
	case c.Types.HasStringKeys() && d.Key == coding.EncodedEmptyString:
		d.Key, err = coding.AppendToKey(c.Types.Current.Load().Row.Key, d.Key, spec.Name)
	case !c.Types.HasStringKeys() && !d.Unique:
		err = fmt.Errorf("%w: the queue's keys are not strings and cannot include the tick, so the template must be unique", codec.ErrValue)
	}
	if err != nil {
		return engine.Reject(c.Backend, err)
	}
	res, _, err := c.ApplyIdentified(ctx, c.Coder.Command(replica.SetScheduleOp(spec.Name, d)))
	if err == nil && res.Problem == replica.QueueFull {
		return engine.Reject(c.Backend, fmt.Errorf("%w: a queue stores up to 1,000 schedules with 4 MiB in total", fault.ErrQuotaExceeded))
	}
	return err
}

// ChangeSchedule implements Queue.
func (w jobWriter) ChangeSchedule(ctx context.Context, op replica.Op) (found bool, err error) {
	op.Key = replica.Text(input.Text(string(op.Key)))
	res, _, err := w.Collection.ApplyIdentified(ctx, replica.NewCommand(0, op))
	return res.OK, err
}

// Schedules implements Queue.
func (w jobWriter) Schedules(ctx context.Context) (*exchange.ReadSchedules, error) {
	x := &exchange.ReadSchedules{Stale: exchange.IsStale(ctx)}
	if err := w.Collection.Backend.Perform(ctx, x, exchange.ModeOf(x.Stale)); err != nil {
		return nil, err
	}
	return x, nil
}
