package traced

import (
	"context"
	"encoding/json"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/collections/internal/schedule"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Queue adds spans to the calls of a job queue and its jobs.
func Queue(c *engine.Collection, h jobqueue.Queue) jobqueue.Queue {
	if c.Tracer == nil {
		return h
	}
	return &queue{h, c}
}

type queue struct {
	jobqueue.Queue
	c *engine.Collection
}

func (h *queue) Take(ctx context.Context, lease time.Duration) (_ jobqueue.Job, err error) {
	defer h.c.Spans().StartCall(&ctx, "take").End(&err)
	j, err := h.Queue.Take(ctx, lease)
	return wrapJob(h.c, j), err
}

// RunPool removes the span from ctx, whose trace would otherwise grow by the spans of each claim for as long as the pool runs.
func (h *queue) RunPool(ctx context.Context, pool jobqueue.Pool, take jobqueue.TakeFunc) error {
	return h.Queue.RunPool(tracing.WithoutSpan(ctx), pool, take)
}

// RunPeriodic removes the span from ctx, because it would otherwise be stored with the job of each tick.
func (h *queue) RunPeriodic(ctx context.Context, p schedule.Periodic, build func(time.Time) []jobqueue.Request) error {
	return h.Queue.RunPeriodic(tracing.WithoutSpan(ctx), p, build)
}

func (h *queue) JobStatus(ctx context.Context, key any, wait bool) (_ exchange.JobStatus, err error) {
	operation := "job status"
	if wait {
		operation = "wait"
	}
	defer h.c.Spans().StartCall(&ctx, operation).End(&err)
	return h.Queue.JobStatus(ctx, key, wait)
}

func (h *queue) Enqueue(ctx context.Context, jobs []jobqueue.Request) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "enqueue").End(&err)
	return h.Queue.Enqueue(ctx, jobs)
}

func (h *queue) SetPolicy(ctx context.Context, p collectionadmin.JobPolicy) (_ groups.Index, err error) {
	defer h.c.Spans().StartCall(&ctx, "set policy").End(&err)
	return h.Queue.SetPolicy(ctx, p)
}

func (h *queue) ApplyToFailed(ctx context.Context, act replica.Action) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(act)).End(&err)
	return h.Queue.ApplyToFailed(ctx, act)
}

func (h *queue) ApplyToLease(ctx context.Context, token string, op func(replica.JobRef) replica.Op, then ...replica.Op) (err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(op(replica.JobRef{}).Act)).End(&err)
	return h.Queue.ApplyToLease(ctx, token, op, then...)
}

func (h *queue) CompleteLease(ctx context.Context, token string, result json.RawMessage, next []jobqueue.Request) (err error) {
	defer h.c.Spans().StartCall(&ctx, "finish").End(&err)
	return h.Queue.CompleteLease(ctx, token, result, next)
}

func (h *queue) SetSchedule(ctx context.Context, spec schedule.Spec, template jobqueue.Request) (err error) {
	defer h.c.Spans().StartCall(&ctx, "set schedule").End(&err)
	return h.Queue.SetSchedule(ctx, spec, template)
}

func (h *queue) ChangeSchedule(ctx context.Context, op replica.Op) (_ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(op.Act)).End(&err)
	return h.Queue.ChangeSchedule(ctx, op)
}

func (h *queue) Schedules(ctx context.Context) (_ *exchange.ReadSchedules, err error) {
	defer h.c.Spans().StartCall(&ctx, "list schedules").End(&err)
	return h.Queue.Schedules(ctx)
}

func (h *queue) Administer(ctx context.Context, ops ...replica.Op) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(ops[0].Act)).End(&err)
	return h.Queue.Administer(ctx, ops...)
}

func (h *queue) Purge(ctx context.Context, state replica.JobState) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "purge").End(&err)
	return h.Queue.Purge(ctx, state)
}

// Leaser adds spans to the calls of a client that claims jobs with lease tokens.
func Leaser(c *engine.Collection, h jobqueue.Leaser) jobqueue.Leaser {
	if c.Tracer == nil {
		return h
	}
	return &leaser{h, c}
}

type leaser struct {
	jobqueue.Leaser
	c *engine.Collection
}

func (h *leaser) TakeLease(ctx context.Context, lease, wait time.Duration, accept jobqueue.AcceptFunc) (_ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "take").End(&err)
	return h.Leaser.TakeLease(ctx, lease, wait, accept)
}

func (h *leaser) RunBatch(ctx context.Context, b clientopt.JobBatch, accept jobqueue.AcceptFunc) (_ []clientopt.CompletionState, _ int, err error) {
	defer h.c.Spans().StartCall(&ctx, "batch").End(&err)
	return h.Leaser.RunBatch(ctx, b, accept)
}

// wrapJob adds spans to the calls of a claimed job. It returns nil if j is nil.
func wrapJob(c *engine.Collection, j jobqueue.Job) jobqueue.Job {
	if j == nil {
		return nil
	}
	return &job{j, c}
}

type job struct {
	jobqueue.Job
	c *engine.Collection
}

func (h *job) Extend(ctx context.Context, lease time.Duration) (err error) {
	defer h.c.Spans().StartCall(&ctx, "extend").End(&err)
	return h.Job.Extend(ctx, lease)
}

func (h *job) Done(ctx context.Context) (err error) {
	defer h.c.Spans().StartCall(&ctx, "finish").End(&err)
	return h.Job.Done(ctx)
}

func (h *job) DoneAndEnqueue(ctx context.Context, next []jobqueue.Request) (err error) {
	defer h.c.Spans().StartCall(&ctx, "finish").End(&err)
	return h.Job.DoneAndEnqueue(ctx, next)
}

func (h *job) Return(ctx context.Context, after time.Duration) (err error) {
	defer h.c.Spans().StartCall(&ctx, "return").End(&err)
	return h.Job.Return(ctx, after)
}

func (h *job) Fail(ctx context.Context, cause error) (err error) {
	defer h.c.Spans().StartCall(&ctx, "fail").End(&err)
	return h.Job.Fail(ctx, cause)
}

func (h *job) Detach(ctx context.Context, lease time.Duration) (_ string, err error) {
	defer h.c.Spans().StartCall(&ctx, "detach").End(&err)
	return h.Job.Detach(ctx, lease)
}
