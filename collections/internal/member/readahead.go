package member

import (
	"context"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/groups"
)

// This file sends a distant client the following pages or batches of its loop as chunks, so that it need not ask for each.

func servePages(ctx context.Context, m *member, x *exchange.ReadPages, flush func() error) error {
	defer func() { x.Rows = nil }()
	for consistency := consistencyOf(x.Stale); ; consistency = groups.Weak { // the replica does not go back
		if err := readPage(ctx, m, x.ReadPage, consistency, exchange.MaxChunkBytes); err != nil {
			return err
		}
		if err := flush(); err != nil || !x.More {
			return err
		}
		x.Advance(m.Kind.Rows)
	}
}

// serveLogReads ends with the range, or with the first batch that shows that the client has caught up.
func serveLogReads(ctx context.Context, m *member, x *exchange.LogReads, flush func() error) error {
	defer func() { x.Records = nil }()
	s := logread.Scan{At: x.From, To: x.To}
	for more := true; more && !s.Done(); {
		x.Batch = s.Next()
		x.MaxBytes = exchange.MaxChunkBytes
		if err := serveLogRead(ctx, m, &x.LogRead); err != nil {
			return err
		}
		if err := flush(); err != nil || !s.IsBehind() {
			return err
		}
		more, _ = s.Advance(ctx, x.Batch) // the client gets the same error
	}
	return nil
}
