package traced

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/eventlog"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
)

// Log adds spans to the calls of a log, its cursors and its workers.
func Log(c *engine.Collection, h eventlog.Handle) eventlog.Handle {
	if c.Tracer == nil {
		return h
	}
	return &log{h, c}
}

type log struct {
	eventlog.Handle
	c *engine.Collection
}

func (h *log) Append(ctx context.Context, n int, item func(int) any) (_ eventlog.Span, err error) {
	defer h.c.Spans().StartCall(&ctx, "append").End(&err)
	return h.Handle.Append(ctx, n, item)
}

func (h *log) AppendIf(ctx context.Context, next uint64, n int, item func(int) any) (_ eventlog.Span, _ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "append").End(&err)
	return h.Handle.AppendIf(ctx, next, n, item)
}

func (h *log) Trim(ctx context.Context, before logread.Position) (err error) {
	defer h.c.Spans().StartCall(&ctx, "trim").End(&err)
	return h.Handle.Trim(ctx, before)
}

func (h *log) Resolve(ctx context.Context, p logread.Position) (_ logread.Position, _ uint64, err error) {
	defer h.c.Spans().StartCall(&ctx, "resolve").End(&err)
	return h.Handle.Resolve(ctx, p)
}

func (h *log) Info(ctx context.Context) (_ exchange.LogInfo, err error) {
	defer h.c.Spans().StartCall(&ctx, "info").End(&err)
	return h.Handle.Info(ctx)
}

func (h *log) SetRetention(ctx context.Context, r engine.RetentionOptions) (err error) {
	defer h.c.Spans().StartCall(&ctx, "set retention").End(&err)
	return h.Handle.SetRetention(ctx, r)
}

func (h *log) Read(ctx context.Context, from, to logread.Position, yield eventlog.ItemFunc) {
	var last error // the caller can continue after an error, such as one for an item that it cannot decode
	defer h.c.Spans().StartCall(&ctx, "read").End(&last)
	h.Handle.Read(ctx, from, to, func(item *eventlog.RawItem, err error) bool {
		last = err
		return yield(item, err)
	})
}

func (h *log) NewCursor(name string) eventlog.Cursor { return &cursor{h.Handle.NewCursor(name), h.c} }

func (h *log) NewWorkers(name string, config eventlog.WorkersConfig) eventlog.Workers {
	return &workers{h.Handle.NewWorkers(name, config), h.c}
}

type cursor struct {
	eventlog.Cursor
	c *engine.Collection
}

func (h *cursor) Commit(ctx context.Context, reader eventlog.Reader, offset uint64) (err error) {
	defer h.c.Spans().StartCall(&ctx, "commit cursor").End(&err)
	return h.Cursor.Commit(ctx, reader, offset)
}

func (h *cursor) Seek(ctx context.Context, p logread.Position) (err error) {
	defer h.c.Spans().StartCall(&ctx, "seek cursor").End(&err)
	return h.Cursor.Seek(ctx, p)
}

func (h *cursor) Delete(ctx context.Context) (_ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "delete cursor").End(&err)
	return h.Cursor.Delete(ctx)
}

func (h *cursor) AcquireLease(ctx context.Context, lease, wait time.Duration) (_ eventlog.CursorLease, _ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "acquire cursor").End(&err)
	return h.Cursor.AcquireLease(ctx, lease, wait)
}

func (h *cursor) ExtendLease(ctx context.Context, token string, lease, wait time.Duration) (err error) {
	defer h.c.Spans().StartCall(&ctx, "extend cursor").End(&err)
	return h.Cursor.ExtendLease(ctx, token, lease, wait)
}

func (h *cursor) ApplyToLease(ctx context.Context, token string, op func(replica.CursorRef) replica.Op) (err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(op(replica.CursorRef{}).Act)).End(&err)
	return h.Cursor.ApplyToLease(ctx, token, op)
}

type workers struct {
	eventlog.Workers
	c *engine.Collection
}

func (h *workers) Take(ctx context.Context, lease time.Duration) (_ jobqueue.Job, _ *eventlog.RawItem, err error) {
	defer h.c.Spans().StartCall(&ctx, "take").End(&err)
	j, item, err := h.Workers.Take(ctx, lease)
	return wrapJob(h.c, j), item, err
}

// RunPool removes the span from ctx; see [queue.RunPool].
func (h *workers) RunPool(ctx context.Context, pool jobqueue.Pool, take jobqueue.TakeFunc) error {
	return h.Workers.RunPool(tracing.WithoutSpan(ctx), pool, take)
}

func (h *workers) TakeLease(ctx context.Context, lease, wait time.Duration, decode func(*eventlog.RawItem) error) (_ string, _ *eventlog.JobItem, err error) {
	defer h.c.Spans().StartCall(&ctx, "take").End(&err)
	return h.Workers.TakeLease(ctx, lease, wait, decode)
}

func (h *workers) RunBatch(ctx context.Context, sender jobqueue.BatchSender, b clientopt.JobBatch, accept eventlog.AcceptFunc) (_ eventlog.BatchResult, err error) {
	defer h.c.Spans().StartCall(&ctx, "batch").End(&err)
	return h.Workers.RunBatch(ctx, sender, b, accept)
}

func (h *workers) FailedJobs(ctx context.Context, yield func(*eventlog.JobItem) bool) (err error) {
	defer h.c.Spans().StartCall(&ctx, "list failed").End(&err)
	return h.Workers.FailedJobs(ctx, yield)
}

func (h *workers) SetPolicy(ctx context.Context, p collectionadmin.JobPolicy) (err error) {
	defer h.c.Spans().StartCall(&ctx, "set policy").End(&err)
	return h.Workers.SetPolicy(ctx, p)
}

func (h *workers) Move(ctx context.Context, p logread.Position) (_ replica.Move, err error) {
	defer h.c.Spans().StartCall(&ctx, "seek workers").End(&err)
	return h.Workers.Move(ctx, p)
}

func (h *workers) PlanMove(ctx context.Context, p logread.Position) (_ replica.Move, err error) {
	defer h.c.Spans().StartCall(&ctx, "plan move").End(&err)
	return h.Workers.PlanMove(ctx, p)
}

func (h *workers) Delete(ctx context.Context) (_ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "delete workers").End(&err)
	return h.Workers.Delete(ctx)
}

func (h *workers) Administer(ctx context.Context, op replica.Op, offset uint64) (_ *exchange.Reply, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(op.Act)).End(&err)
	return h.Workers.Administer(ctx, op, offset)
}

func (h *workers) ApplyToLease(ctx context.Context, token string, op func(replica.JobRef) replica.Op) (err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(op(replica.JobRef{}).Act)).End(&err)
	return h.Workers.ApplyToLease(ctx, token, op)
}
