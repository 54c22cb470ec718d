package engine

import (
	"runtime"
	"testing"
	"weak"
)

// The queues do not retain dequeued elements while other elements are still queued.
func TestQueuesLetGo(t *testing.T) {
	q := &items{come: make(chan struct{}, 1)}
	for range 3 {
		q.put(make([]byte, 1000), "")
	}
	x, _ := q.next()
	item := weak.Make(&x.body[0])
	g := &gate{most: 1, waits: 9}
	for range 4 {
		g.arrive(new(Call))
	}
	call := weak.Make(g.leave())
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
