package names

import (
	"context"
	"log/slog"

	"github.com/mosaik-go/mosaik/id"
)

// Handler wraps a log handler. It formats peer ids with [Table.Describe] and other ids in their short form.
type Handler struct {
	next  slog.Handler
	table *Table
}

// NewHandler returns a handler that takes the names of peers from table.
func NewHandler(next slog.Handler, table *Table) *Handler { return &Handler{next, table} }

// Enabled implements [slog.Handler].
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle implements [slog.Handler].
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	out := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		out.AddAttrs(h.format(a))
		return true
	})
	return h.next.Handle(ctx, out)
}

// WithAttrs implements [slog.Handler].
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	formatted := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		formatted[i] = h.format(a)
	}
	return &Handler{h.next.WithAttrs(formatted), h.table}
}

// WithGroup implements [slog.Handler].
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.next.WithGroup(name), h.table}
}

func (h *Handler) format(a slog.Attr) slog.Attr {
	switch x := a.Value.Any().(type) {
	case id.PeerID:
		a.Value = slog.StringValue(h.table.Describe(x))
	case id.ID:
		a.Value = slog.StringValue(x.Short())
	}
	return a
}
