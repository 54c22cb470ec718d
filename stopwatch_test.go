package mosaik_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"
)

// stopwatch measures elapsed time on a shared host. It subtracts the time that this process's threads spent waiting for
// a CPU. That is an estimate, because several threads can wait at once; the result is never less than the CPU time
// used.
type stopwatch struct {
	startedAt   time.Time
	ran, queued time.Duration
}

func startStopwatch() stopwatch {
	ran, queued := schedStats()
	return stopwatch{time.Now(), ran, queued}
}

// elapsed returns the time since the start, excluding CPU wait time.
func (s stopwatch) elapsed() time.Duration {
	ran, queued := schedStats()
	return max(time.Since(s.startedAt)-(queued-s.queued), ran-s.ran)
}

// schedStats returns the total time that this process's threads have run and have waited for a CPU, divided by
// GOMAXPROCS. Both results are zero if the system does not report them.
func schedStats() (running, queueing time.Duration) {
	threads, _ := filepath.Glob("/proc/self/task/*/schedstat")
	for _, path := range threads {
		data, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has exited
		}
		var ran, waited int64
		if n, _ := fmt.Fscan(bytes.NewReader(data), &ran, &waited); n == 2 {
			running += time.Duration(ran)
			queueing += time.Duration(waited)
		}
	}
	n := time.Duration(runtime.GOMAXPROCS(0))
	return running / n, queueing / n
}
