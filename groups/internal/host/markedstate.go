package host

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"io"

	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// This file reads the state of a completed mark. The state can move to the disk, and its group can close, in the middle of a
// response. The response then continues from the new source, so the receiver notices neither.

var (
	errViewReplaced = errors.New("the state has moved to the disk")
	errNotCanonical = errors.New("the state machine's view has written different bytes for the same state")
)

// sharedView is a view that is released when its last user has finished. mark.mu guards users.
type sharedView struct {
	transfer.View
	users   int             // the mark counts as one until it retires the view
	retired context.Context // its cause tells the other users why they must stop
	retire  context.CancelCauseFunc
}

func newSharedView(view transfer.View) *sharedView {
	v := &sharedView{View: view, users: 1}
	v.retired, v.retire = context.WithCancelCause(context.Background())
	return v
}

// retireViewLocked interrupts the users of the current view, if there is one, and releases it after them.
func (m *mark) retireViewLocked(cause error) {
	if v := m.view; v != nil {
		m.view = nil
		v.retire(cause)
		m.releaseLocked(v)
	}
}

func (m *mark) releaseLocked(v *sharedView) {
	v.users--
	if v.users == 0 {
		m.group.ReleaseView(v.View)
	}
}

// writeView writes the current view to w. If the view is retired meanwhile, it calls interrupt with the cause, which must
// unblock w, and returns that cause.
func (m *mark) writeView(ctx context.Context, w io.Writer, interrupt func(cause error)) error {
	m.mu.Lock()
	v := m.view
	if v == nil {
		defer m.mu.Unlock()
		return m.lost
	}
	v.users++
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.releaseLocked(v)
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(v.retired, func() {
		cancel()
		interrupt(context.Cause(v.retired))
	})()
	err := transfer.WriteView(ctx, m.group.supervisor.guard, v.View, w)
	err = cmp.Or(err, context.Cause(ctx)) // an interrupted view may return nil although it has not written the whole state
	return cmp.Or(context.Cause(v.retired), err)
}

// stateBufferSize is the size in bytes of each of the stateBuffers. It fills one frame of package capture.
const stateBufferSize = 256 << 10

// stateBuffers are the buffers on both sides of the pipe in copyState. A session reuses them for all its groups.
type stateBuffers struct {
	in  *bufio.Writer
	out []byte
}

func newStateBuffers() stateBuffers {
	return stateBuffers{bufio.NewWriterSize(nil, stateBufferSize), make([]byte, stateBufferSize)}
}

// copyState writes the state without its parts. The view writes into a pipe, because a write to w cannot be interrupted, and
// a paused receiver would otherwise keep a retired view in memory.
func (m *mark) copyState(ctx context.Context, w io.Writer, buffers stateBuffers) error {
	for out := (&resumingWriter{to: w}); ; out.restart() {
		r, pipe := io.Pipe()
		closePipe := func(err error) { pipe.CloseWithError(err) }
		written := chans.Go(func() {
			buffers.in.Reset(pipe)
			err := m.writeView(ctx, buffers.in, closePipe)
			if err == nil {
				err = buffers.in.Flush()
			}
			closePipe(err)
		})
		_, err := io.CopyBuffer(out, r, buffers.out)
		r.Close()
		<-written
		if !errors.Is(err, errViewReplaced) {
			return out.finish(err)
		}
	}
}

// partSource is a [parts.Set] or a [parts.Detached].
type partSource interface {
	Refs(ctx context.Context) ([]snap.PartRef, error)
	Copy(ctx context.Context, w io.Writer, key uint64) error
}

// useParts calls use with the parts of the state, and again with the detached parts if the group has closed.
func (m *mark) useParts(ctx context.Context, use func(partSource) error) error {
	if err := use(m.parts); !errors.Is(err, parts.ErrClosed) {
		return err
	}
	if !chans.Wait(ctx, m.groupStopped) {
		return context.Cause(ctx)
	}
	m.mu.Lock()
	detached, lost := m.detached, m.lost
	m.mu.Unlock()
	if lost != nil {
		return lost
	}
	return use(detached)
}

// partRefs returns the parts of the state, sorted by key.
func (m *mark) partRefs(ctx context.Context) (refs []snap.PartRef, err error) {
	if m.parts == nil {
		return nil, nil
	}
	err = m.useParts(ctx, func(from partSource) (err error) {
		refs, err = from.Refs(ctx)
		return err
	})
	return refs, err
}

// copyPart writes the part with a key. The state must have parts.
func (m *mark) copyPart(ctx context.Context, w io.Writer, key uint64) error {
	out := &resumingWriter{to: w}
	return out.finish(m.useParts(ctx, func(from partSource) error {
		out.restart()
		return from.Copy(ctx, out, key)
	}))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// resumingWriter passes on a stream that can restart from its beginning, and skips the bytes that it has already passed on. It
// compares their checksums, because a view that is not canonical would otherwise corrupt the backup unnoticed.
type resumingWriter struct {
	to                  io.Writer
	sent, skip          int64 // bytes that were passed on, and that the restarted stream has yet to repeat
	sentSum, skippedSum uint32
}

func (w *resumingWriter) restart() { w.skip, w.skippedSum = w.sent, 0 }

func (w *resumingWriter) Write(p []byte) (int, error) {
	skipped := int(min(w.skip, int64(len(p))))
	if skipped > 0 {
		w.skip -= int64(skipped)
		w.skippedSum = crc32.Update(w.skippedSum, castagnoli, p[:skipped])
		if w.skip == 0 && w.skippedSum != w.sentSum {
			return 0, errNotCanonical
		}
	}
	n, err := w.to.Write(p[skipped:])
	w.sent += int64(n)
	w.sentSum = crc32.Update(w.sentSum, castagnoli, p[skipped:skipped+n])
	return skipped + n, err
}

// finish returns the result of a stream that has ended with err.
func (w *resumingWriter) finish(err error) error {
	if err == nil && w.skip > 0 {
		return errNotCanonical
	}
	return err
}
