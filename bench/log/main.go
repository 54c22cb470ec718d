// Command log compares collections.Log with NATS JetStream and with plain files, and prints the medians and ratios as a
// Markdown table. With -retained, it measures a large log instead; see large.go.
//
//	cd bench && go run ./log [-rounds 3] [-time 2s] [-rows REGEXP]
//
// Each system keeps three copies in this process, in a temporary directory. TMPDIR selects the disk; it must not be a
// tmpfs. Each measurement starts a new cluster, and the systems alternate within each round. Items are random bytes.
//
// A measurement appends for the given time, with callers on the leader. After appends in batches, it replays all items
// from the start with one reader on the leader, and checks their number.
//
//   - mosaik syncs on a quorum before it acknowledges, and uses TLS 1.3 between nodes. A batch is one Append.
//   - JetStream has a file stream with three replicas, with SyncAlways and without TLS. Callers connect in-process. A
//     batch is published asynchronously, and the caller then waits for all acknowledgments. Replay uses an ordered
//     consumer.
//   - "JetStream, no sync" has the default sync interval of two minutes, so a power failure loses acknowledged items.
//   - The files receive each group of concurrent appends with one write and one fdatasync each, without a network.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

var (
	rounds     = flag.Int("rounds", 3, "number of rounds")
	duration   = flag.Duration("time", 2*time.Second, "duration of the appends in each measurement")
	rowPattern = flag.String("rows", "", "regular expression that selects the rows")
)

// store is a running cluster of one of the compared systems. append is safe for concurrent use.
type store interface {
	append(ctx context.Context, items [][]byte) error
	// replay reads the first n items, which have the given size.
	replay(ctx context.Context, n int64, size int) error
}

// system is one of the compared logs.
type system struct {
	name string
	// open starts the cluster with its data in dir, and registers its shutdown with c, even if it fails.
	open func(ctx context.Context, dir string, c *harness.Cleanup) (store, error)
}

var systems = []system{
	{"mosaik", openMosaik},
	{"JetStream", jetStream{syncAlways: true}.open},
	{"JetStream, no sync", jetStream{syncAlways: false}.open},
	{"files", openFiles},
}

// workload describes the appends of a measurement.
type workload struct{ size, batch, callers int }

var workloads = []workload{{100, 1, 1}, {1024, 1, 1}, {100, 1, 64}, {1024, 1, 64}, {100, 256, 4}, {1024, 256, 4}}

func (w workload) String() string {
	if w.batch == 1 {
		return fmt.Sprintf("append %d B, callers: %d", w.size, w.callers)
	}
	return fmt.Sprintf("append %d × %d B, callers: %d", w.batch, w.size, w.callers)
}

const startTimeout = time.Minute

func main() { harness.Main(run) }

func run(ctx context.Context) error {
	switch {
	case *replicaDir != "":
		return runReplica(ctx)
	case *retained > 0:
		return measureLarge(ctx)
	default:
		return compare(ctx)
	}
}

func compare(ctx context.Context) error {
	selected, err := regexp.Compile(*rowPattern)
	if err != nil || *rounds < 1 || *duration <= 0 {
		return errors.Join(errors.New("-rows must be a regular expression, and -rounds and -time must be positive"), err)
	}
	fmt.Printf("%s; load average %s at the start.\n\n", report.Host(), report.Load())
	fmt.Printf("Medians of %d rounds, in items per second. In parentheses is mosaik's rate divided by the other rate.\n\n| |", *rounds)
	for _, s := range systems {
		fmt.Printf(" %s |", s.name)
	}
	fmt.Print("\n|---|---|---|---|---|\n")
	for _, w := range workloads {
		if !selected.MatchString(w.String()) {
			continue
		}
		appends, replays := make([][]float64, len(systems)), make([][]float64, len(systems))
		for _, i := range harness.Turns(*rounds, len(systems)) {
			appendRate, replayRate, err := measure(ctx, systems[i], w)
			if err != nil {
				return fmt.Errorf("%s, %v: %w", systems[i].name, w, err)
			}
			appends[i], replays[i] = append(appends[i], appendRate), append(replays[i], replayRate)
		}
		printRow(w.String(), appends)
		if w.batch > 1 {
			printRow(fmt.Sprintf("replay %d B", w.size), replays)
		}
	}
	return nil
}

func printRow(name string, rates [][]float64) {
	ours := report.Median(rates[0])
	fmt.Printf("| %s | %s |", name, report.Thousands(ours))
	for _, other := range rates[1:] {
		fmt.Printf(" %s (%.2f) |", report.Thousands(report.Median(other)), ours/report.Median(other))
	}
	fmt.Println()
}

// measure returns the items per second for appends and, if they are in batches, for the replay.
func measure(ctx context.Context, s system, w workload) (appendRate, replayRate float64, err error) {
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return 0, 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*startTimeout+*duration)
	defer cancel()
	st, err := s.open(ctx, dir, &c)
	if err != nil {
		return 0, 0, err
	}
	start := time.Now()
	n, err := w.run(ctx, st.append, func(int64) bool { return time.Since(start) < *duration })
	appendRate = float64(n) / time.Since(start).Seconds()
	if err != nil || w.batch == 1 {
		return appendRate, 0, err
	}
	start = time.Now()
	err = st.replay(ctx, n, w.size)
	return appendRate, float64(n) / time.Since(start).Seconds(), err
}

// run appends items while more, which receives the number of appended items, returns true. It returns that number.
func (w workload) run(ctx context.Context, appendItems func(context.Context, [][]byte) error, more func(int64) bool) (int64, error) {
	random := make([]byte, 8<<20) // too large for a compressor to find repetitions
	_, _ = rand.NewChaCha8([32]byte{}).Read(random)
	var appended atomic.Int64
	err := harness.Concurrently(w.callers, func(int) error {
		items := make([][]byte, w.batch)
		for more(appended.Load()) {
			for k := range items {
				items[k] = random[rand.N(len(random)-w.size):][:w.size]
			}
			if err := appendItems(ctx, items); err != nil {
				return err
			}
			appended.Add(int64(w.batch))
		}
		return nil
	})
	return appended.Load(), err
}
