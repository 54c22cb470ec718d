package mosaik

import (
	"context"
	"log/slog"

	"github.com/mosaik-go/mosaik/internal/base/logqueue"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// defaultLogHandler forwards warnings and errors to the default logger. It looks the logger up for each record, so
// later calls of slog.SetDefault take effect.
type defaultLogHandler struct {
	// applies the attributes and groups of With and WithGroup; nil if there are none
	bind func(slog.Handler) slog.Handler
}

func (defaultLogHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && slog.Default().Handler().Enabled(ctx, level)
}

func (d defaultLogHandler) Handle(ctx context.Context, r slog.Record) error {
	return d.bound(slog.Default().Handler()).Handle(ctx, r)
}

func (d defaultLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return defaultLogHandler{func(h slog.Handler) slog.Handler { return d.bound(h).WithAttrs(attrs) }}
}

func (d defaultLogHandler) WithGroup(name string) slog.Handler {
	return defaultLogHandler{func(h slog.Handler) slog.Handler { return d.bound(h).WithGroup(name) }}
}

func (d defaultLogHandler) bound(h slog.Handler) slog.Handler {
	if d.bind == nil {
		return h
	}
	return d.bind(h)
}

// configureLogger wraps the node's logger. The result adds the network and the node to each record and formats peer ids
// with their names. Records pass through a queue, so that a blocking handler cannot stall the node.
func configureLogger(c *config, network string, self PeerID) error {
	var h slog.Handler = defaultLogHandler{}
	if c.Logger != nil {
		h = c.Logger.Handler()
	}
	part := metric.New(c.Metrics, "log", metric.Label(c.NetworkName, c.Network))
	dropped := part.Counter("lines_dropped_total", "Log lines that were dropped because the log handler blocked or was too slow.")
	if err := part.Err(); err != nil {
		return err
	}
	h = h.WithAttrs([]slog.Attr{slog.String("network", networkName(network)), slog.String("node", c.Names.Describe(self))})
	c.LogQueue = logqueue.New(h, dropped.Inc)
	c.Logger = slog.New(names.NewHandler(c.LogQueue.Handler(), c.Names))
	return nil
}
