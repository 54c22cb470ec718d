package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// View is an immutable state. It can be written several times, also concurrently.
type View interface {
	WriteTo(w io.Writer) (int64, error)
	Release()
}

// errNoView reports a state machine that returned neither a view nor an error.
var errNoView = errors.New("groups: the state machine's Snapshot returned no view")

// View returns a view of the state machine that is not stored as a snapshot. The applier calls it.
func (s *Snapshots) View() (View, error) {
	if s.machine == nil {
		return nil, ErrNotSnapshotter
	}
	return s.takeView(s.machine.Peek)
}

// takeView calls take, and converts a panic or a missing view into an error.
func (s *Snapshots) takeView(take func() (View, error)) (v View, err error) {
	if p := s.driver.Guard(func() { v, err = take() }); p != nil {
		return nil, p
	}
	if err == nil && v == nil {
		err = errNoView
	}
	return v, err
}

// ReleaseView releases a view, and logs a panic.
func (s *Snapshots) ReleaseView(v View) {
	if p := panics.Isolate(v.Release); p != nil {
		p.Log(s.log, "Release of the state machine's view panicked")
	}
}

// releaseLater releases a view in the background.
func (s *Snapshots) releaseLater(v View) { s.deferred.add(func() { s.ReleaseView(v) }) }

// WriteView writes a view to w, and fails once ctx is done. guard is [Driver.Guard].
func WriteView(ctx context.Context, guard func(func()) error, v View, w io.Writer) (err error) {
	if p := guard(func() { _, err = v.WriteTo(contextWriter{ctx, w}) }); p != nil {
		err = p
	}
	if err != nil {
		return fmt.Errorf("WriteTo of the view: %w", err)
	}
	return nil
}

// contextWriter fails once its context is done, which interrupts a view's WriteTo.
type contextWriter struct {
	ctx context.Context
	to  io.Writer
}

func (w contextWriter) Write(p []byte) (int, error) {
	if w.ctx.Err() != nil {
		return 0, context.Cause(w.ctx)
	}
	return w.to.Write(p)
}
