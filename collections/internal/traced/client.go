package traced

import (
	"context"
	"io"

	"github.com/mosaik-go/mosaik/collections/internal/client"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Client adds spans to the calls of a client. Its writes and sources use [Collection].
func Client(c *engine.Collection, h client.Handle) client.Handle {
	if c.Tracer == nil {
		return h
	}
	return &clientHandle{h, c}
}

type clientHandle struct {
	client.Handle
	c *engine.Collection
}

func (h *clientHandle) Export(ctx context.Context, w io.Writer) (err error) {
	defer h.c.Spans().StartCall(&ctx, "export").End(&err)
	return h.Handle.Export(ctx, w)
}

func (h *clientHandle) Describe(ctx context.Context, withStatus bool) (_ *exchange.Summary, err error) {
	defer h.c.Spans().StartCall(&ctx, "describe").End(&err)
	return h.Handle.Describe(ctx, withStatus)
}

func (h *clientHandle) Status(ctx context.Context) (_ exchange.Status, err error) {
	defer h.c.Spans().StartCall(&ctx, "status").End(&err)
	return h.Handle.Status(ctx)
}

func (h *clientHandle) EnsureDeclared(ctx context.Context) (err error) {
	defer h.c.Spans().StartCall(&ctx, "declare").End(&err)
	return h.Handle.EnsureDeclared(ctx)
}

func (h *clientHandle) AwaitOnline(ctx context.Context) (err error) {
	defer h.c.Spans().StartCall(&ctx, "wait online").End(&err)
	return h.Handle.AwaitOnline(ctx)
}

func (h *clientHandle) AwaitOffline(ctx context.Context) (err error) {
	defer h.c.Spans().StartCall(&ctx, "wait offline").End(&err)
	return h.Handle.AwaitOffline(ctx)
}

func (h *clientHandle) Fetch(ctx context.Context, q client.RowQuery) (_ *client.Fetched, err error) {
	defer h.c.Spans().StartCall(&ctx, "get").End(&err)
	return h.Handle.Fetch(ctx, q)
}

func (h *clientHandle) FetchKeys(ctx context.Context, keys []any) (_ []client.Fetched, err error) {
	defer h.c.Spans().StartCall(&ctx, "get").End(&err)
	return h.Handle.FetchKeys(ctx, keys)
}

func (h *clientHandle) Pages(ctx context.Context, r client.PageRequest, add func(int, *client.Fetched) bool, next func() bool) (_ client.Page, err error) {
	defer h.c.Spans().StartCall(&ctx, "list").End(&err)
	return h.Handle.Pages(ctx, r, add, next)
}

func (h *clientHandle) WriteAtIf(ctx context.Context, old any, r engine.Request, value any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(r.Act)).End(&err)
	return h.Handle.WriteAtIf(ctx, old, r, value)
}

func (h *clientHandle) PushIf(ctx context.Context, old any, r engine.Request, value any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "push").End(&err)
	return h.Handle.PushIf(ctx, old, r, value)
}

func (h *clientHandle) CompletedJobs(ctx context.Context, cursor string, limit int) (_ []exchange.JobStatus, _ client.Page, err error) {
	defer h.c.Spans().StartCall(&ctx, "list completed").End(&err)
	return h.Handle.CompletedJobs(ctx, cursor, limit)
}

func (h *clientHandle) Policy(ctx context.Context) (_ replica.Policy, err error) {
	defer h.c.Spans().StartCall(&ctx, "get policy").End(&err)
	return h.Handle.Policy(ctx)
}

func (h *clientHandle) Skip(ctx context.Context, value any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "skip").End(&err)
	return h.Handle.Skip(ctx, value)
}
