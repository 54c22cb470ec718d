package collection

import (
	"context"
	"io"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
)

// Retention changes the retention of a log, unless limits is empty, and prints the extent and the retention.
func Retention(ctx context.Context, c Config, limits []collections.Option) error {
	return changeLog(ctx, c, func(l *jsoncollection.LogClient) error {
		if len(limits) == 0 {
			return nil
		}
		return l.SetRetention(ctx, limits...)
	})
}

// Trim removes the items before a position, and prints the extent and the retention of the log.
func Trim(ctx context.Context, c Config, before collections.Position) error {
	return changeLog(ctx, c, func(l *jsoncollection.LogClient) error { return l.Trim(ctx, before) })
}

// changeLog calls change and describes the resulting log.
func changeLog(ctx context.Context, c Config, change func(*jsoncollection.LogClient) error) error {
	return withLog(ctx, c, func(l *jsoncollection.LogClient) error {
		if err := change(l); err != nil {
			return err
		}
		info, err := l.Info(ctx)
		if err == nil {
			_, err = io.WriteString(c.Out, describeLog(info))
		}
		return err
	})
}
