package engine

import (
	"runtime"
	"testing"
	"weak"
)

// The queues do not retain dequeued elements while other elements are still queued.
func TestQueuesReleaseDequeuedElements(t *testing.T) {
	q := &itemQueue{signal: make(chan struct{}, 1)}
	for range 3 {
		q.put(make([]byte, 1000), "")
	}
	x, _ := q.next()
	item := weak.Make(&x.body[0])
	g := &limiter{maxRunning: 1, maxWaiting: 9}
	for range 4 {
		g.admit(new(Call))
	}
	call := weak.Make(g.release())
	x.body = nil
	runtime.GC()
	if item.Value() != nil {
		t.Error("the dequeued item is retained")
	}
	if call.Value() != nil {
		t.Error("the dequeued call is retained")
	}
	runtime.KeepAlive(q)
	runtime.KeepAlive(g)
}
