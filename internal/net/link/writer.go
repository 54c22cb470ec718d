package link

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// ErrClosed is returned by a [Writer] after Close.
var ErrClosed = errors.New("link: closed")

// Defaults of [WriterConfig].
const (
	DefaultBuffer        = 1 << 20
	DefaultSharedBacklog = 32 << 20
	DefaultWriteTimeout  = 10 * time.Second
)

const (
	maxIdleBuffer     = 4 << 10   // larger buffers are released when the link is mostly idle
	shrinkAfterWrites = 16        // consecutive small writes after which a link counts as mostly idle
	targetWriteSize   = 64 << 10  // bytes from sources per write, unless the quantum is smaller
	maxWriteChunk     = 128 << 10 // maximum number of bytes that must be written within one timeout
)

// WriterConfig configures a [Writer].
type WriterConfig struct {
	// MaxFrame is the maximum size of a frame body in bytes. It is required.
	MaxFrame int
	// Buffer is the number of pending bytes at which Append blocks. Zero means 1 MiB.
	Buffer int
	// SharedBacklog is the number of bytes that all lanes may hold in addition to Buffer. Zero means 32 MiB.
	SharedBacklog int
	// Coalesce yields the processor before a write, so that runnable goroutines can add frames. It reduces the number
	// of writes on links with many concurrent users.
	Coalesce bool
	// Timeout limits the time without progress, and may fire up to a quarter early. Zero means 10 s. A negative value
	// disables the timeout.
	Timeout time.Duration
	// Split sends the large frames of a [Lane] in fragments. The peer's reader must accept fragments, and frames of
	// MaxFrame bytes.
	Split bool
}

// Writer writes frames to one stream. Callers append frames to a buffer, and the writer's goroutine swaps that buffer
// for an empty one and writes it. A single frame is therefore sent immediately, and frames are batched under load,
// without a timer. All methods are safe for concurrent use.
//
// A sender with a lot of data registers a [Source] instead, which the writer calls when it is ready to write. Sources
// are served round-robin, so that they do not delay each other, and their data is not queued in the writer. A sender without
// its own queue uses a [Lane].
//
// When Buffer or more bytes are pending, Append blocks and TryAppend fails. Control may use twice that amount. An empty
// buffer accepts any frame, so frames can be larger than Buffer. The writer holds at most three times Buffer plus two
// frames, in addition to its lanes.
//
// If a write times out, the writer aborts the stream with [CodeTimeout] and stops.
type Writer struct {
	stream Stream
	cfg    WriterConfig

	wake      chan struct{} // capacity one; signals work for the goroutine
	done      chan struct{} // closed when the goroutine has exited
	opened    time.Time
	lastWrite atomic.Int64 // start of the last write, in nanoseconds since opened
	deadline  time.Time    // the current write deadline; owned by the goroutine
	meter     Meter        // owned by the goroutine
	quantum   atomic.Int32 // the latest result of meter

	mu      sync.Mutex // guards the following fields; use unlockAndWake after changing them
	buf     []byte     // pending frames
	sources []Source   // sources that have data to send
	// room is closed when buf has been drained. It is nil if no caller is waiting.
	room    chan struct{}
	asleep  bool // the goroutine waits on wake
	closing bool // Close was called
	err     error

	backlogs     map[uint64]*backlog // by the key of the lane
	backlogBytes int                 // total size of the backlogs
	splitBytes   int                 // total size of the frames that are partly sent
	lastSplitID  uint32
}

// NewWriter returns a writer to s and starts its goroutine, which exits after Close, Abort or a failed write.
func NewWriter(s Stream, cfg WriterConfig) *Writer {
	cfg.Buffer = cmp.Or(cfg.Buffer, DefaultBuffer)
	cfg.SharedBacklog = cmp.Or(cfg.SharedBacklog, DefaultSharedBacklog)
	cfg.Timeout = cmp.Or(cfg.Timeout, DefaultWriteTimeout)
	w := &Writer{stream: s, cfg: cfg, wake: make(chan struct{}, 1), done: make(chan struct{}), opened: time.Now()}
	w.backlogs = make(map[uint64]*backlog)
	w.quantum.Store(MinQuantum)
	go w.run()
	return w
}

// Quantum returns the number of bytes that one sender may send in its turn; see [Meter].
func (w *Writer) Quantum() int { return int(w.quantum.Load()) }

// Write sends a frame with a copy of body. If the buffer is full, it blocks until there is room or ctx is done.
func (w *Writer) Write(ctx context.Context, body []byte) error {
	return w.Append(ctx, func(dst []byte) []byte { return append(dst, body...) })
}

// Append queues a frame whose body encode appends to dst. If the buffer is full, it blocks until there is room or ctx
// is done; otherwise it ignores ctx. encode runs under the writer's lock, so it must not block. It must return dst with
// the body appended.
//
// If Append fails, nothing is sent. The error is a *[CloseError] with [CodeFrameTooLarge] if the body is too large, the
// cause of ctx if ctx is done, or the reason why the writer has stopped.
func (w *Writer) Append(ctx context.Context, encode func(dst []byte) []byte) error {
	return awaitRoom(ctx, func() (<-chan struct{}, error) { return w.tryAppend(encode, w.cfg.Buffer) })
}

// awaitRoom calls try until it has found room, or until ctx is done.
func awaitRoom(ctx context.Context, try func() (room <-chan struct{}, err error)) error {
	for {
		room, err := try()
		if room == nil {
			return err
		}
		if !chans.Wait(ctx, room) {
			return context.Cause(ctx)
		}
	}
}

// tryAppend appends a frame if fewer than limit bytes are pending. Otherwise it returns a channel that is closed when
// there is room or the writer has stopped.
func (w *Writer) tryAppend(encode func(dst []byte) []byte, limit int) (room <-chan struct{}, err error) {
	w.mu.Lock()
	defer w.unlockAndWake()
	switch {
	case w.err != nil || w.closing:
		return nil, w.closedErrLocked()
	case len(w.buf) < limit:
		return nil, w.appendLocked(encode)
	}
	return w.roomLocked(), nil
}

// roomLocked returns a channel that is closed when there may be room.
func (w *Writer) roomLocked() <-chan struct{} {
	if w.room == nil {
		w.room = make(chan struct{})
	}
	return w.room
}

func (w *Writer) signalRoomLocked() {
	if w.room != nil {
		close(w.room)
		w.room = nil
	}
}

// TryAppend is like Append but does not block. It returns false and sends nothing if the buffer is full, the body is
// too large or the writer has stopped.
func (w *Writer) TryAppend(encode func(dst []byte) []byte) bool {
	w.mu.Lock()
	defer w.unlockAndWake()
	if w.err != nil || w.closing || len(w.buf) >= w.cfg.Buffer {
		return false
	}
	return w.appendLocked(encode) == nil
}

// Control is like TryAppend for frames that must not be lost. They may use twice the buffer size. If that is exhausted
// too, Control aborts the stream with [CodeOverloaded].
func (w *Writer) Control(encode func(dst []byte) []byte) bool {
	return w.abortIfFull(w.tryAppend(encode, 2*w.cfg.Buffer))
}

// abortIfFull handles the result of appending a control frame, and reports whether the frame was appended.
func (w *Writer) abortIfFull(room <-chan struct{}, err error) bool {
	if room != nil {
		err = &CloseError{Code: CodeOverloaded}
		w.fail(err)
		w.stream.Abort(CodeOverloaded)
	}
	return err == nil
}

// AddSource registers a source, which the writer calls until Fill returns false. A source must not be added again
// before then.
func (w *Writer) AddSource(s Source) {
	w.mu.Lock()
	defer w.unlockAndWake()
	if w.err == nil {
		w.sources = append(w.sources, s)
	}
}

// unlockAndWake releases the lock and then wakes the goroutine if it has work. The order matters because the goroutine
// needs the lock.
func (w *Writer) unlockAndWake() {
	wake := w.asleep && w.hasWorkLocked()
	w.asleep = w.asleep && !wake
	w.mu.Unlock()
	if wake {
		w.wake <- struct{}{}
	}
}

// hasWorkLocked reports whether the goroutine has something to do.
func (w *Writer) hasWorkLocked() bool {
	return len(w.buf) > 0 || len(w.sources) > 0 || w.closing || w.err != nil
}

// IdleTime returns the time since the last write started.
func (w *Writer) IdleTime() time.Duration {
	return time.Since(w.opened) - time.Duration(w.lastWrite.Load())
}

// Buffered returns the number of pending bytes.
func (w *Writer) Buffered() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.buf)
}

func (w *Writer) appendLocked(encode func(dst []byte) []byte) error {
	start := len(w.buf)
	w.buf = encode(append(w.buf, 0, 0, 0, 0))
	size := len(w.buf) - start - HeaderSize
	if size > w.cfg.MaxFrame || uint64(size) > math.MaxUint32 {
		w.buf = w.buf[:start]
		return &CloseError{Code: CodeFrameTooLarge}
	}
	binary.BigEndian.PutUint32(w.buf[start:], uint32(size))
	return nil
}

func (w *Writer) closedErrLocked() error {
	if w.err != nil {
		return w.err
	}
	return ErrClosed
}

// run writes frames until the writer is closed or fails.
func (w *Writer) run() {
	defer close(w.done)
	var out Batch
	var round []Source
	for {
		w.mu.Lock()
		for !w.hasWorkLocked() {
			w.asleep = true
			w.mu.Unlock()
			<-w.wake
			if w.cfg.Coalesce {
				runtime.Gosched()
			}
			w.mu.Lock()
		}
		if w.err != nil {
			w.mu.Unlock()
			return
		}
		if len(w.buf) == 0 && len(w.sources) == 0 {
			w.mu.Unlock()
			if err := w.stream.CloseWrite(); err != nil {
				w.fail(err)
			}
			return
		}
		w.drainLocked(&out)
		round, w.sources = w.sources, round[:0]
		w.mu.Unlock()

		for i, s := range round {
			round[i] = nil
			if s.Fill(&out) {
				w.AddSource(s)
			}
			if out.size >= min(targetWriteSize, w.Quantum()) {
				if !w.flush(&out) {
					return
				}
				w.mu.Lock()
				if len(w.buf) < targetWriteSize { // a few frames overtake the remaining sources; many wait for the next round
					w.drainLocked(&out)
				}
				w.mu.Unlock()
			}
		}
		if len(round) > 0 && w.hasSources() {
			continue // fill the batch further before writing it
		}
		if !w.flush(&out) {
			return
		}
	}
}

// drainLocked moves the pending frames to the batch.
func (w *Writer) drainLocked(out *Batch) {
	w.buf = out.addFrames(w.buf)
	w.signalRoomLocked()
}

// hasSources reports whether any source has data to send.
func (w *Writer) hasSources() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.sources) > 0
}

// flush writes the batch and empties it. It returns false if the write failed.
func (w *Writer) flush(out *Batch) bool {
	if out.size == 0 {
		return true
	}
	err := out.writeTo(w.write)
	if err != nil {
		w.fail(err)
		w.stream.Abort(CodeOf(err))
	}
	return err == nil
}

// write writes to the stream in chunks with a deadline each, which distinguishes a slow stream from a stuck stream.
func (w *Writer) write(out []byte) error {
	for len(out) > 0 {
		chunk := out[:min(len(out), maxWriteChunk, 4*w.Quantum())]
		if err := w.extendDeadline(); err != nil {
			return err
		}
		if _, err := w.stream.Write(chunk); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return &CloseError{Code: CodeTimeout}
			}
			return err
		}
		w.quantum.Store(int32(w.meter.Add(time.Duration(w.lastWrite.Load()), len(chunk))))
		out = out[len(chunk):]
	}
	return nil
}

// extendDeadline records the time of the write and advances the deadline, unless that was done recently.
func (w *Writer) extendDeadline() error {
	age := time.Since(w.opened) // reads only the monotonic clock
	now := w.opened.Add(age)
	w.lastWrite.Store(int64(age))
	if w.cfg.Timeout < 0 || w.deadline.Sub(now) > w.cfg.Timeout-w.cfg.Timeout/4 {
		return nil
	}
	w.deadline = now.Add(w.cfg.Timeout)
	return w.stream.SetWriteDeadline(w.deadline)
}

// fail stops the writer with err, unless it has already failed.
func (w *Writer) fail(err error) {
	w.mu.Lock()
	defer w.unlockAndWake()
	if w.err == nil {
		w.err = err
	}
	w.buf, w.sources, w.backlogs = nil, nil, nil
	w.signalRoomLocked()
}

// Close flushes the pending frames, closes the write direction of the stream and waits for both. If ctx is done first,
// it aborts the stream with [CodeCancelled]. It returns nil if all data was passed to the transport.
func (w *Writer) Close(ctx context.Context) error {
	w.mu.Lock()
	w.closing = true
	w.unlockAndWake()
	if !chans.Wait(ctx, w.done) {
		w.Abort(CodeCancelled)
	}
	return w.Err()
}

// Abort aborts the stream with code and waits for the goroutine to exit.
func (w *Writer) Abort(code Code) {
	w.fail(&CloseError{Code: code})
	w.stream.Abort(code)
	<-w.done
}

// Err returns the reason why the writer failed. It returns nil while the writer runs and after a successful Close.
func (w *Writer) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}
