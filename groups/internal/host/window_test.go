package host

import (
	"cmp"
	"slices"
	"testing"
	"time"
)

func TestWindowExpiresCallsBehindUpkeep(t *testing.T) {
	var w window
	calls := []*Call{{}, {}, {Upkeep: true}, {Upkeep: true}, {}}
	for i, c := range calls {
		c.Since = time.Duration(i) * time.Second
		w.admit(c)
	}
	expired := w.expire(time.Second)
	slices.SortFunc(expired, func(a, b *Call) int { return cmp.Compare(a.Since, b.Since) })
	if !slices.Equal(expired, calls[:2]) {
		t.Errorf("expired %v, want %v", expired, calls[:2])
	}
	w.maxCalls = len(calls)
	if queued := w.admitQueued(nil); !slices.Equal(queued, calls[2:]) {
		t.Errorf("queued %v, want %v", queued, calls[2:])
	}
}

func TestWindowReleasesCallsInAnyOrder(t *testing.T) {
	w := window{maxCalls: 4}
	calls := []*Call{{}, {}, {}, {}, {}}
	for _, c := range calls {
		w.admit(c)
	}
	w.release(calls[2])
	w.release(calls[3])
	w.release(calls[3])
	in, waiting := w.drain()
	if !slices.Equal(in, []*Call{calls[1], calls[0]}) || !slices.Equal(waiting, calls[4:]) || w.calls != 0 {
		t.Errorf("drained %v and %v of %v, and %d calls remain", in, waiting, calls, w.calls)
	}
}

// Slow commands hold a call back only while they are queued.
func TestWindowForgetsSlowCommands(t *testing.T) {
	w := window{maxCalls: 10}
	w.pacer.Committed(0, 4, nil)
	call := func() *Call {
		c := &Call{Count: 1}
		c.entry.Timeout, c.entry.Deadline = time.Second, time.Second
		return c
	}
	w.applied(nil, 1, 600*time.Millisecond)
	w.applied(nil, 1, 600*time.Millisecond)
	held := call()
	if w.admit(held) {
		t.Fatal("a call has started behind a slow command")
	}
	w.queue.Remove(&held.entry)
	w.applied(nil, 2, 1200*time.Millisecond)
	for i := range w.maxCalls {
		if !w.admit(call()) {
			t.Fatalf("call %d waits although no command is queued", i)
		}
	}
}
