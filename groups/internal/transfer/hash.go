package transfer

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/id"
)

// A repeated hash encodes the state at least twice, and up to maxEncodings times within repeatTime. A small Go map has
// the same iteration order in up to seven of eight loops, so two encodings would often be equal by chance.
const (
	maxEncodings = 128
	repeatTime   = 50 * time.Millisecond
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
	count := 1
	if task.Repeat {
		count = maxEncodings
	}
	views := make(chan takenView, count)
	defer close(views)
	// The goroutine starts first, because a state machine may wait for the release of its previous view.
	s.work.Go(func() {
		ev := s.hashAll(views)
		ev.ID = task.ID
		if s.ctx.Err() == nil {
			s.driver.Notify(ev)
		}
	})
	var total time.Duration
	for n := 0; n < count && mayRepeat(n, total); n++ {
		start := s.driver.Now()
		view, err := s.takeView(s.machine.Peek)
		took := s.driver.Now() - start
		views <- takenView{view, err, took}
		if err != nil {
			return
		}
		total += took
	}
}

// mayRepeat reports whether there is time for another encoding after n encodings.
func mayRepeat(n int, took time.Duration) bool { return n < 2 || took < repeatTime }

// hashAll hashes views of one state until one fails or differs, and releases all of them.
func (s *Snapshots) hashAll(views <-chan takenView) Event {
	ev := Event{Kind: Hashed}
	hashed := 0
	for v := range views {
		ev.Took += v.took
		if v.err != nil {
			if hashed == 0 { // otherwise the state machine may just limit the number of its views
				ev.Err = fmt.Errorf("the state machine's Snapshot: %w", v.err)
			}
			continue
		}
		if ev.Err == nil && mayRepeat(hashed, ev.Took) {
			hash, took, err := s.hashView(v.view)
			if err == nil && hashed > 0 && hash != ev.Root {
				err = ErrUnstable
			}
			ev.Root, ev.Err = hash, err
			ev.Took += took
			hashed++
		}
		s.release(v.view)
	}
	return ev
}

// hashView hashes the bytes of a view and the hashes of its parts. took excludes the wait for parts that are not stored yet.
func (s *Snapshots) hashView(v View) (hash id.ID, took time.Duration, err error) {
	start, h := s.driver.Now(), blake3.New()
	err = WriteView(s.ctx, s.driver.Guard, v, h)
	took = s.driver.Now() - start
	if set := PartsOf(v); set != nil && err == nil {
		refs, err := set.Refs(s.ctx)
		if err != nil {
			return hash, took, err
		}
		for _, ref := range refs {
			h.Write(binary.BigEndian.AppendUint64(ref.Hash[:], ref.Key))
		}
	}
	return id.ID(h.Sum(nil)), took, err
}
