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
func TestPipeIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		to := newBlockedStream(nil)
		l := newPipe(NewServer(nil, DefaultLimits), nil, to)
		if !l.put(make([]byte, maxQueue)) {
			t.Fatal("the pipe rejected data that a correct peer may send")
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			l.writeLoop(t.Context(), rate.NewLimiter(rate.Inf, 0))
		}()
		synctest.Wait()
		if l.put(make([]byte, 1)) {
			t.Errorf("more than %d bytes are buffered", maxQueue)
		}
		to.Abort(0)
		<-done
	})
}

// floodingStream delivers a full window of data, and blocks all writes.
type floodingStream struct {
	*blockedStream
	read, written atomic.Int64
}

func (s *floodingStream) SetReadDeadline(time.Time) error { return nil }
func (s *floodingStream) Read(b []byte) (int, error) {
	if s.read.Add(int64(len(b))) > window {
		return s.blockedStream.Read(b)
	}
	return len(b), nil
}
func (s *floodingStream) Write(b []byte) (int, error) {
	s.written.Add(int64(len(b)))
	return s.blockedStream.Write(b)
}

// The total memory of a relay's circuits is bounded, however many receivers are slow.
func TestRelayMemoryIsBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		limits := DefaultLimits
		limits.BufferedBytes = 1 << 20
		r := NewServer(nil, limits)
		const circuits = 20
		var ends []*floodingStream
		var work sync.WaitGroup
		for range circuits {
			a, b := &floodingStream{blockedStream: newBlockedStream(nil)}, &floodingStream{blockedStream: newBlockedStream(nil)}
			ends = append(ends, a, b)
			work.Go(func() { r.splice(t.Context(), a, b) })
		}
		synctest.Wait()
		if held, limit := r.buffered.Load(), int64(limits.BufferedBytes+2*circuits*2*maxChunk); held > limit || held < int64(limits.BufferedBytes) {
			t.Errorf("%d bytes are buffered, want %d to %d", held, limits.BufferedBytes, limit)
		}
		for _, e := range ends {
			if e.written.Load() == 0 {
				t.Error("a circuit was starved")
			}
			e.Abort(0)
		}
		work.Wait()
		if held := r.buffered.Load(); held != 0 {
			t.Errorf("%d bytes are still counted after all circuits closed", held)
		}
	})
}

// A relay with the maximum number of stalled circuits buffers at most 128 MiB. The test scales the limits down.
func TestFullRelayBuffers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const scale = 64
		limits := DefaultLimits
		limits.BufferedBytes /= scale
		r := NewServer(nil, limits)
		for range limits.Circuits / scale {
			a, b := &floodingStream{blockedStream: newBlockedStream(nil)}, &floodingStream{blockedStream: newBlockedStream(nil)}
			go r.splice(t.Context(), a, b)
			synctest.Wait()
		}
		if held := r.buffered.Load() * scale >> 20; held > 128 {
			t.Errorf("the relay buffers %d MiB", held)
		}
	})
}
