package main

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

// reportHeap prints the live heap of one node with n waiting jobs, in memory and on disk.
func reportHeap(ctx context.Context, n int) error {
	fmt.Printf("\n| one node with %s waiting jobs | live heap | per job |\n|---|---|---|\n", report.Thousands(float64(n)))
	for _, row := range []struct {
		name   string
		onDisk bool
	}{{"in memory, including the Raft log", false}, {"on disk", true}} {
		size, err := measureHeap(ctx, n, row.onDisk)
		if err != nil {
			return fmt.Errorf("heap %s: %w", row.name, err)
		}
		fmt.Printf("| %s | %.0f MiB | %.0f bytes |\n", row.name, size/(1<<20), size/float64(n))
	}
	return nil
}

// measureHeap returns the number of bytes that a node with n waiting jobs adds to the live heap.
func measureHeap(ctx context.Context, n int, onDisk bool) (size float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, turnTimeout)
	defer cancel()
	var c harness.Cleanup
	defer c.Run()
	var dir string
	if onDisk {
		if dir, err = c.TempDir(); err != nil {
			return 0, err
		}
	}
	before := stableHeap(ctx)
	q, _, err := startNode(ctx, dir, 1, nil, &c)
	if err != nil {
		return 0, err
	}
	if err := q.When().Online(ctx); err != nil {
		return 0, err
	}
	for i := 0; i < n; i += prefillBatch {
		if err := (mosaikQueue{q: q}).prefill(ctx, newJobs(i, min(prefillBatch, n-i))); err != nil {
			return 0, err
		}
	}
	after := stableHeap(ctx)
	if ready := q.Status().Jobs.Ready; ready != n {
		return 0, fmt.Errorf("%d of %d jobs are ready", ready, n)
	}
	return after - before, ctx.Err()
}

// stableHeap returns the live heap in bytes once two readings, a second apart, differ by less than 1 MiB. The delay lets
// snapshots and log compaction finish.
func stableHeap(ctx context.Context) float64 {
	previous := liveHeap()
	for {
		time.Sleep(time.Second)
		current := liveHeap()
		if max(current-previous, previous-current) < 1<<20 || ctx.Err() != nil {
			return current
		}
		previous = current
	}
}

func liveHeap() float64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}
