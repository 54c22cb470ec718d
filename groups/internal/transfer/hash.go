package transfer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/stateform"
)

// A repeated hash takes two views, and more within repeatTime. A small Go map has the same iteration order in up to seven
// of eight loops, so two encodings would often be equal by chance. The counts bound the work in virtual time.
const (
	repeatTime        = 50 * time.Millisecond
	maxEncodings      = 128
	maxLargeEncodings = 32 // applies once the encodings add up to largeBytes
	largeBytes        = 1 << 20
)

// ErrUnstable reports that a state machine has encoded one state in different ways.
var ErrUnstable = errors.New("the state machine encodes one state in different ways")

// takenView is the result of taking a view.
type takenView struct {
	view View
	err  error
	took time.Duration
}

// Hash takes views of the state machine for a task, and hashes them in the background without storing anything. A
// [Hashed] event reports the result. The applier calls Hash.
func (s *Snapshots) Hash(task *core.HashTask) {
	if s.ctx.Err() != nil {
		return
	}
	views := make(chan takenView, 2)
	defer close(views)
	more := make(chan struct{}, maxEncodings)
	form := s.comparedForm()
	s.work.Go(func() {
		ev := s.hashAll(views, more)
		ev.ID, ev.Form = task.ID, form
		if s.ctx.Err() == nil {
			s.driver.Notify(ev)
		}
	})
	views <- s.peek(form)
	if !task.Repeat {
		return
	}
	// Each further view replaces one that was hashed, so at most two are open.
	start, timeout := s.driver.Now(), time.After(repeatTime)
	views <- s.peek(form)
	for n := 2; n < maxEncodings && s.driver.Now()-start < repeatTime; n++ {
		select {
		case _, ok := <-more:
			if !ok {
				return
			}
			views <- s.peek(form)
		case <-timeout:
			return
		}
	}
}

func (s *Snapshots) peek(form stateform.Form) takenView {
	start := s.driver.Now()
	view, err := s.takeView(s.machine.Peek)
	if err == nil {
		view = s.inForm(view, form)
	}
	return takenView{view, err, s.driver.Now() - start}
}

// hashAll hashes views of one state, and releases all of them. It sends to more for each further view that it needs, and
// closes more when it has a result.
func (s *Snapshots) hashAll(views <-chan takenView, more chan<- struct{}) Event {
	ev := Event{Kind: Hashed}
	hashed := 0
	for v := range views {
		ev.Took += v.took
		if v.err != nil {
			if hashed == 0 { // otherwise the state machine may just limit the number of its views
				ev.Err = fmt.Errorf("the state machine's Snapshot: %w", v.err)
			}
			break
		}
		hash, err := s.hashView(v.view, &ev)
		s.ReleaseView(v.view)
		hashed++
		if err == nil && hashed > 1 && hash != ev.Root {
			err = ErrUnstable
		}
		ev.Root, ev.Err = hash, err
		if err != nil || (hashed >= maxLargeEncodings && ev.Size >= largeBytes) {
			break
		}
		more <- struct{}{}
	}
	close(more)
	for v := range views {
		if v.err == nil {
			s.ReleaseView(v.view)
		}
	}
	return ev
}

// hashView hashes the bytes of a view and the hashes of its parts. It adds the bytes and the time to ev, except for
// the wait for parts that are not stored yet.
func (s *Snapshots) hashView(v View, ev *Event) (hash id.ID, err error) {
	start, h := s.driver.Now(), blake3.New()
	err = WriteView(s.ctx, s.driver.Guard, v, countingWriter{h, &ev.Size})
	ev.Took += s.driver.Now() - start
	if set := PartsOf(v); set != nil && err == nil {
		refs, err := set.Refs(s.ctx)
		if err != nil {
			return hash, err
		}
		for _, ref := range refs {
			h.Write(binary.BigEndian.AppendUint64(ref.Hash[:], ref.Key))
		}
	}
	return id.ID(h.Sum(nil)), err
}

// countingWriter adds the size of each write to *size.
type countingWriter struct {
	to   io.Writer
	size *int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	*w.size += int64(len(p))
	return w.to.Write(p)
}
