package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// callTimeout limits each call. A call that times out fails the scenario.
const callTimeout = 10 * time.Second

// throughputScenarios returns the scenarios for a storage type, which is "memory" or "disk".
func throughputScenarios(storage string) (rows []scenario) {
	for i, role := range []string{"leader", "follower"} {
		for _, callers := range []int{1, 16, 256} {
			rows = append(rows, scenario{fmt.Sprintf("%s, %s, %d", storage, role, callers), i, callers, member.execute})
		}
	}
	if storage == "memory" { // reads, puts and gets are measured in memory only
		for _, callers := range []int{1, 16} {
			rows = append(rows, scenario{fmt.Sprintf("reads, leader, %d", callers), 0, callers, member.read})
		}
		for _, callers := range []int{1, 16, 256} {
			rows = append(rows, scenario{fmt.Sprintf("puts, %d", callers), keyLeader, callers, member.put})
		}
		rows = append(rows, scenario{"gets, 1", keyLeader, 1, member.get})
	}
	return rows
}

// inProcess returns a runner that starts three members in this process. Their logs are on disk unless dir is empty.
func inProcess(dir string, duration time.Duration) func(context.Context, string, []scenario, func(scenario, measurement, error)) {
	return func(ctx context.Context, system string, rows []scenario, record func(scenario, measurement, error)) {
		cl, err := start(ctx, system, dir, dir != "")
		if err != nil {
			for _, r := range rows {
				record(r, measurement{}, err)
			}
			return
		}
		defer cl.close()
		for _, r := range rows {
			runLoad(cl.target(r), r, duration/4) // warm up
			syncs := flushes()
			result, n, err := runLoad(cl.target(r), r, duration)
			if dir != "" {
				result.syncs = float64(flushes()-syncs) / float64(n)
			}
			record(r, result, err)
		}
	}
}

// runLoad runs the scenario's callers for the duration d, and returns the measurement and the number of calls.
func runLoad(m member, r scenario, d time.Duration) (measurement, int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d+callTimeout)
	defer cancel()
	var mu sync.Mutex
	var failed error
	all := hdrhistogram.New(100, int64(2*callTimeout), 3)
	var wg sync.WaitGroup
	start := time.Now()
	for range r.callers {
		wg.Go(func() {
			own := hdrhistogram.New(100, int64(2*callTimeout), 3)
			var err error
			for t := time.Now(); err == nil && t.Sub(start) < d; {
				err = r.op(m, ctx)
				now := time.Now()
				own.RecordValue(int64(now.Sub(t)))
				t = now
			}
			mu.Lock()
			defer mu.Unlock()
			all.Merge(own)
			failed = errors.Join(failed, err)
		})
	}
	wg.Wait()
	took := time.Since(start)
	at := func(q float64) time.Duration { return time.Duration(all.ValueAtQuantile(q)) }
	if failed != nil {
		return measurement{}, 1, failed
	}
	return measurement{rate: float64(all.TotalCount()) / took.Seconds(), p50: at(50), p99: at(99)}, all.TotalCount(), nil
}

// flushes returns the number of cache flushes of all disks on this host, by all processes. Concurrent syncs may share
// one flush.
func flushes() (sum int64) {
	b, _ := os.ReadFile("/proc/diskstats")
	for line := range strings.Lines(string(b)) {
		if f := strings.Fields(line); len(f) >= 20 {
			n, _ := strconv.ParseInt(f[18], 10, 64)
			sum += n
		}
	}
	return sum
}
