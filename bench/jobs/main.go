// Command jobs compares mosaik's job queue with River on PostgreSQL and Asynq on Redis, and prints the medians and
// ratios as Markdown tables. It also measures the heap of a node that holds a million waiting jobs.
//
//	apt-get install postgresql redis-server
//	cd bench && go run ./jobs [-rounds 3] [-jobs 20000] [-samples 300] [-systems mosaik,apart,river,asynq] [-heap 1000000]
//
// The systems alternate within each round. Each turn starts new servers on loopback, with their data in a temporary
// directory, and stops them afterwards. TMPDIR selects the disk; it must not be a tmpfs. The command runs only on Linux.
// If it runs as root, PostgreSQL runs as the user postgres.
//
// # Measurements
//
// Each job has a payload of 200 bytes, and 100 concurrent handlers do nothing but record it. After a warm-up, a turn
// measures:
//   - Drain: jobs per second from a prefilled queue, between the first and the last handler start.
//   - End to end: jobs per second while 100 producers enqueue one job per call, between the first call and the last
//     handler start.
//   - Push to start: the time from the start of the enqueue call to the start of the handler, for one job at a time.
//     The queue is idle for a random 3 to 7 ms before each job, so that the jobs are not in phase with a poll interval.
//
// The throughput excludes the wait for the last completions, which River delays by up to 250 ms to batch them. After
// each measurement, the command verifies that every job ran exactly once and that the system recorded its completion.
//
// The heap figure is the growth of the live Go heap, after garbage collection, from before a single node starts until
// it holds all jobs. In memory, it includes the Raft log. On disk, it excludes the memtables and block cache that Pebble
// allocates outside the Go heap when cgo is enabled.
//
// # Settings
//
// All systems sync each write to disk before they acknowledge it. River and Asynq store one copy and connect over TCP
// without TLS. mosaik stores three copies, commits when two are synced, and uses TLS 1.3.
//
// mosaik runs three nodes in this process, each with its own Pebble store, with default settings. The producers call
// Enqueue and the handlers run in RunPool, both on one follower. The system "apart" is mosaik with the producers on the
// other follower, where a job needs one more round trip to start.
//
// River has MaxWorkers 100. FetchCooldown, which limits its throughput, is at the minimum of 1 ms instead of 100 ms.
// FetchPollInterval, the fallback for LISTEN/NOTIFY, is 10 ms instead of 1 s. The workers have a pool of 10 connections,
// and the producers have a separate pool of 32 (-pg-conns). The job table is vacuumed and analyzed before each
// measurement. PostgreSQL has fsync=on, synchronous_commit=on, shared_buffers=512MB, and max_wal_size=4GB to avoid
// checkpoints during a measurement.
//
// Asynq has Concurrency 100. It polls an empty queue, so TaskCheckInterval is 1 ms instead of 1 s. The workers and the
// producers have separate pools with a connection for each goroutine. Redis has "appendonly yes" and "appendfsync
// always", with RDB snapshots and AOF rewrites disabled. An Asynq server dequeues one job at a time, so each job waits
// for a separate sync.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

var (
	rounds      = flag.Int("rounds", 3, "number of rounds")
	jobCount    = flag.Int("jobs", 20_000, "number of jobs in each throughput measurement")
	sampleCount = flag.Int("samples", 300, "number of jobs in each latency measurement")
	systemNames = flag.String("systems", "mosaik,apart,river,asynq", "systems to compare; empty skips the comparison")
	heapJobs    = flag.Int("heap", 1_000_000, "number of waiting jobs in the heap measurement; 0 skips it")
	pgConns     = flag.Int("pg-conns", 32, "number of PostgreSQL connections for River's producers")
)

// system is one of the compared job queues.
type system struct {
	name string
	// open starts the servers with their data in dir, and registers their shutdown with c, even if it fails.
	open func(ctx context.Context, dir string, c *harness.Cleanup) (queue, error)
}

var allSystems = []system{{"mosaik", openMosaik}, {"apart", openMosaikApart}, {"River", openRiver}, {"Asynq", openAsynq}}

func main() { harness.Main(run) }

func run(ctx context.Context) error {
	if *rounds < 1 || *jobCount < 2 || *sampleCount < 1 || *pgConns < 1 || *heapJobs < 0 {
		return errors.New("-rounds, -samples and -pg-conns must be at least 1, -jobs at least 2, and -heap at least 0")
	}
	var systems []system
	for name := range strings.FieldsFuncSeq(*systemNames, func(r rune) bool { return r == ',' }) {
		i := slices.IndexFunc(allSystems, func(s system) bool { return strings.EqualFold(s.name, name) })
		if i < 0 {
			return fmt.Errorf("unknown system %q; use mosaik, apart, river or asynq", name)
		}
		systems = append(systems, allSystems[i])
	}
	fmt.Printf("%s; load average %s at the start.\n", report.Host(), report.Load())
	if len(systems) > 0 {
		if err := compare(ctx, systems); err != nil {
			return err
		}
	}
	if *heapJobs > 0 {
		return reportHeap(ctx, *heapJobs)
	}
	return nil
}

// compare runs all rounds, logs each result, and prints the medians.
func compare(ctx context.Context, systems []system) error {
	results := make([][]result, len(systems))
	for round, i := range harness.Turns(*rounds, len(systems)) {
		r, err := measure(ctx, systems[i])
		if err != nil {
			return fmt.Errorf("%s: %w", systems[i].name, err)
		}
		log.Printf("round %d, %s: drain %.0f/s, end to end %.0f/s, p50 %.2f ms, p99 %.2f ms",
			round, systems[i].name, r.drain, r.endToEnd, r.p50, r.p99)
		results[i] = append(results[i], r)
	}

	fmt.Printf("\nMedians of %d rounds with %s jobs and %d latency samples. In parentheses is mosaik's advantage as a factor; below 1, mosaik is behind.\n\n",
		*rounds, report.Thousands(float64(*jobCount)), *sampleCount)
	fmt.Print("| system | drain, jobs/s | end to end, jobs/s | push to start, p50 | p99 |\n|---|---|---|---|---|\n")
	baseline := slices.IndexFunc(systems, func(s system) bool { return s.name == "mosaik" })
	for i, s := range systems {
		r := median(results[i])
		cells := []string{report.Thousands(r.drain), report.Thousands(r.endToEnd), fmt.Sprintf("%.2f ms", r.p50), fmt.Sprintf("%.2f ms", r.p99)}
		if baseline >= 0 && i != baseline {
			m := median(results[baseline])
			for j, ratio := range []float64{m.drain / r.drain, m.endToEnd / r.endToEnd, r.p50 / m.p50, r.p99 / m.p99} {
				cells[j] += fmt.Sprintf(" (%.2f)", ratio)
			}
		}
		fmt.Printf("| %s | %s |\n", s.name, strings.Join(cells, " | "))
	}
	return nil
}

// median returns the median of each field.
func median(results []result) result {
	var drain, endToEnd, p50, p99 []float64
	for _, r := range results {
		drain, endToEnd = append(drain, r.drain), append(endToEnd, r.endToEnd)
		p50, p99 = append(p50, r.p50), append(p99, r.p99)
	}
	return result{percentile(drain, 50), percentile(endToEnd, 50), percentile(p50, 50), percentile(p99, 50)}
}

// percentile sorts values and returns their pth percentile by the nearest-rank method.
func percentile(values []float64, p int) float64 {
	slices.Sort(values)
	return values[(len(values)*p+99)/100-1]
}
