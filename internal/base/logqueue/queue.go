// Package logqueue decouples logging from a handler that may block, such as a handler that writes to a full pipe.
package logqueue

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

const (
	// maxQueued is the capacity of the queue in records. Half of it is reserved for warnings and errors.
	maxQueued = 1024
	// deliveryTimeout limits how long logging a warning or an error waits for the handler. The wait ensures that the
	// record is in the log if the program exits right afterwards.
	deliveryTimeout = 50 * time.Millisecond
	// flushTimeout limits Flush.
	flushTimeout = time.Second
)

// Queue passes records to a handler one at a time, in order. If the handler blocks or is too slow and the queue fills
// up, further records are dropped. When the queue has drained, a warning reports their number.
//
// A goroutine runs while records are queued. It cannot exit while the handler blocks.
type Queue struct {
	base     slog.Handler // receives the warning about dropped records
	onDrop   func()
	reporter panics.Reporter

	// mu guards the following fields.
	mu         sync.Mutex
	queued     []item
	unreported int           // number of dropped records that have not been reported yet
	slow       bool          // a caller has timed out, so callers do not wait until the queue has drained
	drained    chan struct{} // closed when the queue has drained; nil if the goroutine is not running
}

// item is a queued record, with the handler that holds its attributes and groups.
type item struct {
	ctx     context.Context
	handler slog.Handler
	record  slog.Record
	handled chan struct{} // closed when the handler has returned; nil if no caller is waiting
}

// New returns a queue in front of a handler. If dropped is not nil, it is called for each dropped record.
func New(next slog.Handler, dropped func()) *Queue {
	if dropped == nil {
		dropped = func() {}
	}
	return &Queue{base: next, onDrop: dropped}
}

// Handler returns the handler that writes to the queue. Its Enabled method calls the underlying handler directly.
func (q *Queue) Handler() slog.Handler { return handler{q, q.base} }

type handler struct {
	queue *Queue
	next  slog.Handler
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	enabled := level >= slog.LevelWarn // if the handler panics
	panics.Handle(func() { enabled = h.next.Enabled(ctx, level) }, h.queue.reportPanic)
	return enabled
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	panics.Handle(func() { h.next = h.next.WithAttrs(attrs) }, h.queue.reportPanic)
	return h
}

func (h handler) WithGroup(name string) slog.Handler {
	panics.Handle(func() { h.next = h.next.WithGroup(name) }, h.queue.reportPanic)
	return h
}

// reportPanic writes a panic of the handler to standard error, because the handler may be unable to log it.
func (q *Queue) reportPanic(p *panics.Panic) {
	q.reporter.Report(slog.New(slog.NewTextHandler(os.Stderr, nil)), "mosaik: the log handler panicked", p)
}

// Handle queues the record. It does not return errors of the underlying handler.
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	i := item{ctx: context.WithoutCancel(ctx), handler: h.next, record: r.Clone()}
	if !h.queue.add(&i) || i.handled == nil {
		return nil
	}
	if !chans.WaitFor(deliveryTimeout, i.handled) {
		h.queue.markSlow()
	}
	return nil
}

// add queues a record. It returns false if the record was dropped.
func (q *Queue) add(i *item) bool {
	urgent := i.record.Level >= slog.LevelWarn
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued) >= maxQueued || len(q.queued) >= maxQueued/2 && !urgent {
		q.unreported++
		q.onDrop()
		return false
	}
	if urgent && !q.slow {
		i.handled = make(chan struct{})
	}
	q.queued = append(q.queued, *i)
	if q.drained == nil {
		q.drained = make(chan struct{})
		go q.run()
	}
	return true
}

func (q *Queue) markSlow() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.slow = q.drained != nil
}

func (q *Queue) run() {
	for {
		i, ok := q.next()
		if !ok {
			return
		}
		if p := panics.Isolate(func() { i.handler.Handle(i.ctx, i.record) }); p != nil {
			q.onDrop()
			q.reportPanic(p)
		}
		if i.handled != nil {
			close(i.handled)
		}
	}
}

// next dequeues a record, or creates the warning about dropped records. It returns false if there is nothing to log, in
// which case the goroutine must exit.
func (q *Queue) next() (item, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case len(q.queued) > 0:
	case q.unreported > 0:
		r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines dropped: the log blocked or was too slow", 0)
		r.AddAttrs(slog.Int("lines", q.unreported))
		q.unreported = 0
		return item{ctx: context.Background(), handler: q.base, record: r}, true
	default:
		close(q.drained)
		q.drained, q.queued, q.slow = nil, nil, false
		return item{}, false
	}
	i := q.queued[0]
	q.queued[0] = item{}
	q.queued = q.queued[1:]
	return i, true
}

// Flush waits up to a second for the queue to drain. It does nothing on a nil Queue.
func (q *Queue) Flush() {
	if q == nil {
		return
	}
	q.mu.Lock()
	empty := q.drained
	q.mu.Unlock()
	if empty == nil {
		return
	}
	chans.WaitFor(flushTimeout, empty)
}
