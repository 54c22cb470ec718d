package relay

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
)

// The data buffered for a peer that does not read is bounded, including the data of the write in progress.
func TestLaneIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		to := newStuck(nil)
		l := newLane(NewServer(nil, DefaultLimits), nil, to)
		if !l.put(make([]byte, queueMax)) {
			t.Fatal("the pipe rejected data that a correct peer may send")
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.drain(t.Context(), rate.NewLimiter(rate.Inf, 0))
		}()
		synctest.Wait()
		if l.put(make([]byte, 1)) {
			t.Errorf("more than %d bytes are buffered", queueMax)
		}
		to.Abort(0)
		<-done
	})
}

// floodingStream delivers a full window of data, and blocks all writes.
type busy struct {
	*stuck
	brought, took atomic.Int64
}

func (e *busy) SetReadDeadline(time.Time) error { return nil }
func (e *busy) Read(b []byte) (int, error) {
	if e.brought.Add(int64(len(b))) > window {
		return e.stuck.Read(b)
	}
	return len(b), nil
}
func (e *busy) Write(b []byte) (int, error) {
	e.took.Add(int64(len(b)))
	return e.stuck.Write(b)
}

// The total memory of a relay's circuits is bounded, however many receivers are slow.
func TestMemoryOfRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		limits := DefaultLimits
		limits.Waiting = 1 << 20
		r := NewServer(nil, limits)
		const circuits = 20
		var ends []*busy
		var work sync.WaitGroup
		for range circuits {
			a, b := &busy{stuck: newStuck(nil)}, &busy{stuck: newStuck(nil)}
			ends = append(ends, a, b)
			work.Go(func() { r.splice(t.Context(), a, b) })
		}
		synctest.Wait()
		if held, most := r.held.Load(), int64(limits.Waiting+2*circuits*2*pieceMax); held > most || held < int64(limits.Waiting) {
			t.Errorf("%d bytes are buffered, want %d to %d", held, limits.Waiting, most)
		}
		for _, e := range ends {
			if e.took.Load() == 0 {
				t.Error("a circuit was starved")
			}
			e.Abort(0)
		}
		work.Wait()
		if held := r.held.Load(); held != 0 {
			t.Errorf("%d bytes are still counted after all circuits closed", held)
		}
	})
}
