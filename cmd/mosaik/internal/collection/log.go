package collection

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
)

// LogKind describes logs. [Kinds] does not list it, because logs have other subcommands.
var LogKind = &Kind{Kind: jsoncollection.Logs}

// logItem is an item whose value is JSON.
type logItem = collections.Item[text]

func asLog(h handle) *jsoncollection.LogClient { return h.Client.(*jsoncollection.LogClient) }

// withLog calls do with a client of a log, which may have no types yet.
func withLog(ctx context.Context, c Config, do func(*jsoncollection.LogClient) error) error {
	return LogKind.withOnline(ctx, c, func(h handle) error { return do(asLog(h)) })
}

// itemTime is RFC 3339 with the resolution of an item's time.
const itemTime = "2006-01-02T15:04:05.000Z07:00"

// writeItem writes an item as one line: a JSON object, or its offset, time and value with tabs between them.
func writeItem(out io.Writer, item logItem, asJSON bool) error {
	if !asJSON {
		_, err := fmt.Fprintf(out, "%d\t%s\t%s\n", item.Offset, item.Time.Format(itemTime), item.Value)
		return err
	}
	return writeJSON(out, struct {
		Offset uint64               `json:"offset"`
		Time   time.Time            `json:"time"`
		Value  json.RawMessage      `json:"value"`
		Resume collections.Position `json:"resume"`
	}{item.Offset, item.Time, json.RawMessage(item.Value), item.Resume()})
}

// printItems prints items until the first error, and calls printed after each. If the error only concerns some items, it
// explains how to continue after them: skip returns that advice for the offset of the next item.
func printItems(out io.Writer, items iter.Seq2[logItem, error], asJSON bool, skip func(next uint64) string, printed func(logItem) (more bool)) error {
	for item, err := range items {
		if errors.Is(err, collections.ErrTrimmed) || errors.Is(err, collections.ErrUndecodable) {
			err = fmt.Errorf("%w; to continue after that, %s", err, skip(item.Offset+1))
		}
		if err == nil {
			err = writeItem(out, item, asJSON)
		}
		if err != nil || !printed(item) {
			return err
		}
	}
	return nil
}

// skipWithFrom is the advice of printItems for a reader without a cursor.
func skipWithFrom(next uint64) string { return fmt.Sprint("use --from ", next) }

// ReadOptions holds the flags of "mosaik log read" and "mosaik log tail".
type ReadOptions struct {
	From, To collections.Position
	// Limit is the number of items after which the command exits. Zero means no limit.
	Limit int
	// Cursor is the name of the cursor that Tail reads from instead of From. It may be empty.
	Cursor string
	JSON   bool
}

// counter returns a function that returns false on its o.Limit-th call.
func (o ReadOptions) counter() func(logItem) bool {
	n := 0
	return func(logItem) bool {
		n++
		return n != o.Limit
	}
}

// Read prints the items from o.From up to o.To.
func Read(ctx context.Context, c Config, o ReadOptions) error {
	return withLog(ctx, c, func(l *jsoncollection.LogClient) error {
		out := bufio.NewWriter(c.Out)
		err := printItems(out, l.Read(ctx, o.From, o.To), o.JSON, skipWithFrom, o.counter())
		return cmp.Or(out.Flush(), err)
	})
}

// Tail prints items as they are appended, until ctx is done.
func Tail(ctx context.Context, c Config, o ReadOptions) error {
	return withLog(ctx, c, func(l *jsoncollection.LogClient) error {
		if o.Cursor != "" {
			return tailCursor(ctx, c, l.Cursor(o.Cursor), o)
		}
		return printItems(c.Out, l.Tail(ctx, o.From), o.JSON, skipWithFrom, o.counter())
	})
}

// finalCommitTimeout limits how long a command that exits waits for its last commit.
const finalCommitTimeout = 5 * time.Second

// tailCursor prints the items of a cursor and commits them. Commits run in the background and cover all items that have
// been printed by then, so they do not limit the rate.
func tailCursor(ctx context.Context, c Config, cursor *collections.Cursor[text], o ReadOptions) error {
	var last atomic.Pointer[logItem]
	changed := make(chan struct{}, 1)
	commitCtx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	wg.Go(func() {
		for range changed {
			for err := cursor.Commit(commitCtx, *last.Load()); err != nil; err = cursor.Commit(commitCtx, *last.Load()) {
				if errors.Is(err, collections.ErrLost) || !backoff.Sleep(commitCtx, checkInterval) {
					return // Tail reports a lost cursor.
				}
			}
		}
	})
	count := o.counter()
	seek := func(next uint64) string {
		return "move the cursor with " + diagnose.Command("log seek %s %s %s --cursor %s", c.Network, c.Name, fmt.Sprint(next), o.Cursor)
	}
	err := printItems(c.Out, cursor.Tail(ctx), o.JSON, seek, func(item logItem) bool {
		last.Store(&item)
		chans.Signal(changed)
		return count(item)
	})
	stop()
	close(changed)
	wg.Wait()
	if errors.Is(err, collections.ErrLost) {
		return fmt.Errorf("the cursor %q was moved, deleted or taken over by another reader", o.Cursor)
	}
	if item := last.Load(); item != nil {
		finalCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCommitTimeout)
		defer cancel()
		if commitErr := cursor.Commit(finalCtx, *item); commitErr != nil {
			return fmt.Errorf("the next reader may repeat items, because committing offset %d failed: %v", item.Offset, commitErr)
		}
	}
	return err
}
