// Package traced wraps the untyped handles, through which all calls of package collections pass, so that each call has one span
// for the whole time that its caller waits.
//
// On a node without a tracer, the constructors return the handle itself, so its calls cost nothing extra. Polls, renewals and
// the operations within a transaction use the inner handles, and therefore get no spans here. Neither do the calls that run until
// they are canceled, such as Watch and RunPool, because a span is exported only when it ends.
//
// Its tests are in internal/testutil/spantest.
package traced

import (
	"context"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Collection adds spans to the calls of all roles.
func Collection(c *engine.Collection, h engine.Handle) engine.Handle {
	if c.Tracer == nil {
		return h
	}
	return &collection{h, c}
}

type collection struct {
	engine.Handle
	c *engine.Collection
}

func (h *collection) Write(ctx context.Context, r engine.Request, value any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(r.Act)).End(&err)
	return h.Handle.Write(ctx, r, value)
}

func (h *collection) WriteIf(ctx context.Context, old any, r engine.Request, value any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(r.Act)).End(&err)
	return h.Handle.WriteIf(ctx, old, r, value)
}

func (h *collection) WriteAll(ctx context.Context, conditions []engine.Condition, requests []engine.Request, failedKey any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "batch").End(&err)
	return h.Handle.WriteAll(ctx, conditions, requests, failedKey)
}

func (h *collection) WriteMany(ctx context.Context, act replica.Action, all iter.Seq[engine.Request]) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(act)).End(&err)
	return h.Handle.WriteMany(ctx, act, all)
}

func (h *collection) Count(ctx context.Context, r engine.Request) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(r.Act)).End(&err)
	return h.Handle.Count(ctx, r)
}

func (h *collection) DeletePrefix(ctx context.Context, prefix any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "delete prefix").End(&err)
	return h.Handle.DeletePrefix(ctx, prefix)
}

func (h *collection) Update(ctx context.Context, key any, e engine.UpdateFunc) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "update").End(&err)
	return h.Handle.Update(ctx, key, e)
}

func (h *collection) Pop(ctx context.Context, act replica.Action) (_ *engine.Row, _ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, engine.OperationName(act)).End(&err)
	return h.Handle.Pop(ctx, act)
}

func (h *collection) RemoveRange(ctx context.Context, from, to any, exclusive bool) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "delete range").End(&err)
	return h.Handle.RemoveRange(ctx, from, to, exclusive)
}

func (h *collection) Push(ctx context.Context, r engine.Request, value any) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "push").End(&err)
	return h.Handle.Push(ctx, r, value)
}

func (h *collection) Export(ctx context.Context, w io.Writer) (err error) {
	defer h.c.Spans().StartCall(&ctx, "export").End(&err)
	return h.Handle.Export(ctx, w)
}

func (h *collection) ImportLines(ctx context.Context, r io.Reader) (_ engine.Outcome, err error) {
	defer h.c.Spans().StartCall(&ctx, "import").End(&err)
	return h.Handle.ImportLines(ctx, r)
}

func (h *collection) LastSequence(ctx context.Context, source string) (_ uint64, _ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "last sequence").End(&err)
	return h.Handle.LastSequence(ctx, source)
}

func (h *collection) SourcesAfter(ctx context.Context, id []byte) (_ []replica.Source, err error) {
	defer h.c.Spans().StartCall(&ctx, "list sources").End(&err)
	return h.Handle.SourcesAfter(ctx, id)
}

func (h *collection) DeleteSource(ctx context.Context, name string) (_ bool, err error) {
	defer h.c.Spans().StartCall(&ctx, "delete source").End(&err)
	return h.Handle.DeleteSource(ctx, name)
}
