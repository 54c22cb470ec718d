package collections_test

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// The memory of a target follows the unfinished jobs, although an early dead letter keeps its outcomes. The test is not parallel,
// because it measures the heap.
func TestStepMemoryStaysFlat(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	const rounds, batch = 10, 200
	perRound := tier.Pick(batch, 2*batch, 100_000)
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		ctx, queue, sums := t.Context(), openJobs(t, net.Node(0)), openCounters(t, net.Node(0))
		var repaired atomic.Bool
		defer startPool(t, queue, collections.Pool{Workers: 32}, func(ctx context.Context, j *intJob) error {
			debit, err := sums.Add(collections.Step(ctx, "debit"), "ann", -1)
			if j.Entry().Key == "dead" && (!repaired.Load() || debit.Value != -1) {
				return collections.Permanent(errStepCrash)
			}
			return errors.Join(err, errorOf(sums.Add(collections.Step(ctx, "credit"), "bob", 1)))
		})()
		mustEnqueue(t, queue, intSpec{Key: "dead"})
		net.WaitFor("the first debit", func() bool { return sums.Has("ann") })

		var heap, state [rounds]int
		for round := range rounds {
			for range perRound / batch {
				mustEnqueue(t, queue, numberedJobs(batch)...)
				net.WaitFor("only the dead letter remains", func() bool { return queue.Len() == 1 })
			}
			var backup bytes.Buffer
			must(sums.Backup(ctx, &backup))
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			heap[round], state[round] = int(stats.HeapAlloc>>10), backup.Len()>>10
		}
		t.Logf("after every %d jobs, the heap has %v KiB and the target's backup has %v KiB", perRound, heap, state)
		if state[rounds-1] > 64 { // the outcomes of one batch need less
			t.Error("the target keeps the outcomes of finished jobs")
		}
		// The heap includes the Raft logs, which grow until they are compacted.
		if tier.Current() == tier.Long && min(heap[7], heap[8], heap[9]) > max(heap[1], heap[2], heap[3])+4<<10 {
			t.Error("the heap grows")
		}
		repaired.Store(true)
		must(queue.Retry(ctx, "dead"))
		net.WaitFor("the dead letter is finished", func() bool { return queue.Len() == 0 })
		checkEntries(t, sums.All(), map[string]int{"ann": -rounds*perRound - 1, "bob": rounds*perRound + 1})
	})
}

// BenchmarkStep measures the CPU time of a step that writes to three replicas. It alternates between handlers with a step and
// without a write, so that changes of the host's speed affect them alike. An operation is 1,000 items of each.
func BenchmarkStep(b *testing.B) {
	const items = 1000
	for _, role := range []string{"replica", "client"} {
		b.Run(role, func(b *testing.B) {
			ctx, net := b.Context(), testnet.Loopback(b, 4)
			net.DiscoverAll(ctx)
			var log *collections.Log[int]
			var sums *counterMap
			for _, node := range net.Nodes()[:3] {
				log = must(collections.NewLog[int](node, "in", collections.ExpectMembers(3)))
				sums = must(collections.NewMap[string, int](node, "sums", collections.ExpectMembers(3)))
			}
			net.WaitFor("three voters", func() bool { return log.Status().Group.Voters == 3 && sums.Status().Group.Voters == 3 })
			workers, add := log.Workers, sums.Add
			if role == "client" {
				workers = must(collections.NewLogClient[int](net.Node(3), "in")).Workers
				add = must(collections.NewMapClient[string, int](net.Node(3), "sums")).Add
			}
			handlers := [...]func(context.Context, *collections.LogJob[int]) error{
				func(ctx context.Context, _ *collections.LogJob[int]) error {
					return errorOf(add(collections.Step(ctx, "add"), "n", 1))
				},
				func(context.Context, *collections.LogJob[int]) error { return nil },
			}
			var spent [len(handlers)]time.Duration
			for b.Loop() {
				must(log.Append(ctx, make([]int, items)...))
				for i, handle := range handlers {
					start := proctest.CPUTime(b)
					runCount(b, items, workers(strconv.Itoa(i)).RunPool, handle)
					spent[i] += proctest.CPUTime(b) - start
				}
			}
			b.ReportMetric(float64(spent[0]-spent[1])/float64(b.N*items), "cpu-ns/Step")
		})
	}
}
