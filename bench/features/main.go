// Command features times the features of mosaik through each of its interfaces, and prints Markdown tables.
//
//	cd bench && go run ./features [-only 'large, map.*Python'] [-time 150ms] [-cpuprofile FILE]
//
// The command needs Linux, Node.js, and Python with pip. The comparison also needs etcd, etcdctl, redis-server and npm.
// The data is in a temporary directory; TMPDIR selects the disk, which must not be a tmpfs.
//
// # Comparison
//
// The first table compares three "mosaik node" processes with three members of etcd, and with one Redis server that
// syncs each write. The rows for the start use default options. In the others, mosaik prefers one node as its leader,
// and HTTP clients and etcdctl use the leader. The rows against JetStream are one round of ./logclients.
// The time to the first write begins before the first process starts. It ends when an HTTP client, which is the same
// for both systems, has written a key. That client repeats a failed request every 2 ms.
//
// # Sweep
//
// The other tables divide the time of each interface by the time of the same work on a Go member. Three members run in
// this process and sync each write. One of them leads all collections, does the work of the column "Go member", and
// serves the HTTP API. The Go client is a fourth node. The column "HTTP" is Go's client, which does not decode values.
// The time of a command includes the start of its process. All values are JSON, and all reads are linearizable.
//
// The sweep has a small and a large input. Each sets the number of elements in the collections, the size of the value
// that single reads and writes use, and the number of messages, which are jobs or the items of a stream.
//
// # Method
//
// A cell is the median of the runs that fit into -time. The first run is a warm-up, unless it takes 300 ms or more.
// Each run returns a count, such as of the elements or the bytes that it has read, and a wrong count is a failure.
// The drivers in Python and JavaScript time their own runs. With the default -time, Node.js has not yet optimized the
// client's code in the sweep, as in a short script; pass -time 2s for its steady state.
//
// -only matches labels such as "comparison, map get, command", "comparison, JetStream" and "small, map get, Go client".
// A selected cell of the sweep includes its Go member.
package main

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

var (
	only     regexp.Regexp
	duration = flag.Duration("time", 150*time.Millisecond, "duration of the runs of each cell")
	python   = flag.String("python", "python3", "name or absolute path of the Python interpreter")
	profile  = flag.String("cpuprofile", "", "write a CPU profile of this process to the `file`")
)

const (
	network     = "bench" // as in mosaikcluster
	cellTimeout = 2 * time.Minute
	slowRun     = 300 * time.Millisecond // A warm-up would change such a run too little to be worth its time.
)

//go:embed driver.py driver.mjs requirements.txt
var files embed.FS

// workDir has the command, the drivers and the clients.
var workDir string

// failures has the errors of the cells, which do not stop the other cells.
var failures []error

func main() {
	flag.TextVar(&only, "only", regexp.MustCompile(""), "measure only the cells whose labels match this `regexp`")
	harness.Main(run)
}

func run(ctx context.Context) error {
	var c harness.Cleanup
	defer c.Run()
	if err := install(ctx, &c); err != nil {
		return err
	}
	if *profile != "" {
		f, err := os.Create(*profile)
		if err != nil {
			return err
		}
		defer f.Close()
		if err := pprof.StartCPUProfile(f); err != nil {
			return err
		}
		defer pprof.StopCPUProfile()
	}
	fmt.Printf("%s; load average %s at the start.\n", report.Host(), report.Load())
	failures = append(failures, compare(ctx))
	for _, in := range inputs {
		failures = append(failures, sweep(ctx, in))
	}
	return cmp.Or(ctx.Err(), errors.Join(failures...))
}

// install creates workDir.
func install(ctx context.Context, c *harness.Cleanup) (err error) {
	if workDir, err = c.TempDir(); err != nil {
		return err
	}
	clients, err := filepath.Abs("../web/clients")
	return errors.Join(err,
		os.CopyFS(workDir, files),
		os.Symlink(filepath.Join(clients, "python/mosaik"), filepath.Join(workDir, "mosaik")),
		os.Symlink(filepath.Join(clients, "mosaik.mjs"), filepath.Join(workDir, "mosaik.mjs")),
		harness.BuildMosaik(ctx, commandPath()),
	)
}

func commandPath() string { return filepath.Join(workDir, "mosaik-command") }

// measure returns the median of the times that once returns. After a failure, it records the error and returns zero.
func measure(ctx context.Context, label string, minRuns int, once func(context.Context) (time.Duration, error)) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, cellTimeout)
	defer cancel()
	var times []time.Duration
	var total time.Duration
	for run := 0; total < *duration || len(times) < minRuns; run++ {
		took, err := once(ctx)
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", label, err))
			return 0
		}
		if run > 0 || took >= slowRun {
			times, total = append(times, took), total+took
		}
	}
	return report.MedianOf(times, func(t time.Duration) time.Duration { return t })
}

// milliseconds formats a result of measure.
func milliseconds(t time.Duration) string {
	switch ms := t.Seconds() * 1e3; {
	case t == 0:
		return "failed"
	case ms < 100:
		return fmt.Sprintf("%.3g ms", ms)
	default:
		return report.Thousands(ms) + " ms"
	}
}

// ratio formats a/b for two results of measure.
func ratio(a, b time.Duration) string {
	if a == 0 || b == 0 {
		return "failed"
	}
	return fmt.Sprintf("%.2f", a.Seconds()/b.Seconds())
}
