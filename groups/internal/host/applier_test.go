package host

import (
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// runsOf returns tasks for batches that end at the given raft indices.
func runsOf(indices ...uint64) (out []applyTask) {
	for _, i := range indices {
		out = append(out, applyTask{run: core.Apply{RaftIndex: i}})
	}
	return out
}

func raftIndices(all []applyTask) (out []uint64) {
	for i := range all {
		out = append(out, all[i].run.RaftIndex)
	}
	return out
}

// A single applier dequeues all tasks in order until the queue is empty. The memory of tasks is not reused while they
// are executed.
func TestApplyQueuePreservesOrder(t *testing.T) {
	t.Parallel()
	var o applyQueue
	if o.claim() {
		t.Error("claim succeeded on an empty queue")
	}
	o.add(runsOf(1, 2)...)
	if !o.claim() || o.claim() {
		t.Error("claim must succeed exactly once")
	}
	var done []applyTask
	next := uint64(3)
	for want := []uint64{1, 2}; next < 50; want = []uint64{next - 2, next - 1} {
		got := o.dequeue(done)
		o.add(runsOf(next, next+1)...) // while the applier executes the dequeued tasks
		next += 2
		if !slices.Equal(raftIndices(got), want) {
			t.Fatalf("dequeued %v, want %v", raftIndices(got), want)
		}
		clear(got)
		done = got
	}
	done = o.dequeue(done)
	if len(done) != 2 || o.dequeue(done) != nil || o.applying {
		t.Error("the applier did not exit after the last task")
	}
}

// Progress is reported immediately if the engine is waiting for it, and otherwise after many bytes.
func TestApplyQueueReportsProgress(t *testing.T) {
	t.Parallel()
	var o applyQueue
	check := func(what string, want bool) {
		t.Helper()
		if o.reportDue() != want {
			t.Errorf("%s: due %v, want %v", what, o.reportDue(), want)
		}
	}
	o.eager = true
	check("nothing was applied", false)
	o.markApplied(0, 5)
	check("eager", true)
	o.eager = false
	check("not eager", false)
	o.unreportedBytes = maxUnreportedBytes
	check("many bytes applied", true)
	if at := o.markReported(); at != 5 {
		t.Errorf("reported %d, want 5", at)
	}
	check("after the report", false)

	old := o.epoch
	if o.nextEpoch() == old || o.markReported() != 0 {
		t.Error("the new epoch kept the index of the old epoch")
	}
	o.markApplied(old, 9)
	if at := o.markReported(); at != 0 {
		t.Errorf("a batch of the old epoch moved the index to %d", at)
	}
}

// A closed queue returns no tasks, including tasks that are added later.
func TestClosedApplyQueueIsEmpty(t *testing.T) {
	t.Parallel()
	var o applyQueue
	o.add(runsOf(1)...)
	o.claim()
	taken := o.dequeue(nil)
	o.add(runsOf(2)...)
	o.close()
	o.add(runsOf(3)...)
	if left := o.dequeue(taken); left != nil || o.applying || len(o.tasks) > 0 || o.claim() {
		t.Errorf("%d tasks are left after close, applying %v", len(left)+len(o.tasks), o.applying)
	}
}
