package link

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// minProgress is the number of bytes that a transfer must move within one timeout. A peer that trickles bytes therefore
// cannot prolong a transfer of limited size indefinitely.
const minProgress = 16 << 10

// WriteAll writes b. It fails with os.ErrDeadlineExceeded if the stream accepts less than 16 KiB within the timeout.
func WriteAll(s Stream, b []byte, timeout time.Duration) (n int, err error) {
	for chunk := range slices.Chunk(b, minProgress) {
		s.SetWriteDeadline(time.Now().Add(timeout))
		written, err := s.Write(chunk)
		n += written
		if err != nil {
			return n, err
		}
	}
	return n, nil
}

// Watchdog cancels a context if a transfer stops making progress. It is safe for concurrent use.
type Watchdog struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
	bytes   atomic.Int64 // since the timer was last started
}

// WithWatchdog returns a context that is canceled with the cause context.DeadlineExceeded if the watched streams move less
// than 16 KiB within the timeout. The caller must call Stop.
func WithWatchdog(parent context.Context, timeout time.Duration) (context.Context, *Watchdog) {
	ctx, cancel := context.WithCancelCause(parent)
	return ctx, &Watchdog{timeout: timeout, cancel: cancel, timer: time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })}
}

// Stop cancels the context.
func (w *Watchdog) Stop() {
	w.timer.Stop()
	w.cancel(nil)
}

// Watch returns a stream whose reads and writes count as progress.
func (w *Watchdog) Watch(s Stream) Stream { return watchedStream{s, w} }

func (w *Watchdog) count(n int, err error) (int, error) {
	total := w.bytes.Add(int64(n))
	if total >= minProgress {
		w.bytes.Store(0)
		w.timer.Reset(w.timeout)
	}
	return n, err
}

type watchedStream struct {
	Stream
	watchdog *Watchdog
}

func (s watchedStream) Read(b []byte) (int, error)  { return s.watchdog.count(s.Stream.Read(b)) }
func (s watchedStream) Write(b []byte) (int, error) { return s.watchdog.count(s.Stream.Write(b)) }
