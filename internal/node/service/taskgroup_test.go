package service

import (
	"sync/atomic"
	"testing"
)

func TestTaskGroupRejectsTasksAfterClose(t *testing.T) {
	var g TaskGroup
	var finished atomic.Bool
	release := make(chan struct{})
	if !g.TryGo(func() { <-release; finished.Store(true) }) {
		t.Fatal("TryGo failed on an open group")
	}
	if first, second := g.Close(), g.Close(); !first || second {
		t.Errorf("Close returned %v and then %v, want true and then false", first, second)
	}
	if g.TryGo(func() { t.Error("a task ran after Close") }) {
		t.Error("TryGo succeeded on a closed group")
	}
	close(release)
	g.Wait()
	if !finished.Load() {
		t.Error("Wait returned before the task had finished")
	}
}
