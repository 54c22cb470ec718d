// Command watch compares the time from a put to its event in mosaik and etcd, and prints a Markdown table.
//
//	cd bench && go run ./watch [-rounds 3] [-watchers 1,1000] [-puts 1000]
//
// Each system runs three members and one client in this process, connected over loopback. Both sync a write on a quorum.
// TMPDIR selects the disk. mosaik encrypts its traffic, and etcd does not. Both clients are connected to the leader.
// The client watches distinct prefixes, and puts one 64-byte value at a time under
// each prefix in turn. The systems alternate within each round.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

var (
	rounds   = flag.Int("rounds", 3, "number of rounds")
	watchers = flag.String("watchers", "1,1000", "numbers of watchers")
	puts     = flag.Int("puts", 1000, "measured puts per round")
	value    = strings.Repeat("x", 64)
)

// client is the client of a running cluster.
type client struct {
	put func(ctx context.Context, key string) error
	// watch calls event for each put under a prefix, including earlier puts, until ctx is done.
	watch func(ctx context.Context, prefix string, event func())
}

// system starts a cluster with its data in dir.
type system func(ctx context.Context, dir string, c *harness.Cleanup) (client, error)

func main() { harness.Main(run) }

func run(ctx context.Context) error {
	if *rounds < 1 || *puts < 1 {
		return errors.New("-rounds and -puts must be positive")
	}
	fmt.Printf("%s; load average %s at the start. Times are in µs.\n\n", report.Host(), report.Load())
	fmt.Print("| watchers | percentile | mosaik | etcd | ratio |\n|---|---|---|---|---|\n")
	systems := []system{startMosaik, startEtcd}
	for _, n := range harness.Counts(*watchers) {
		var times [2][]float64
		for _, i := range harness.Turns(*rounds, len(systems)) {
			round, err := measure(ctx, systems[i], n)
			if err != nil {
				return err
			}
			times[i] = append(times[i], round...)
			slices.Sort(times[i])
		}
		for _, p := range []int{50, 99} {
			at := len(times[0]) * p / 100
			ours, theirs := times[0][at], times[1][at]
			fmt.Printf("| %d | %d | %s | %s | %.2f |\n", n, p, report.Thousands(ours), report.Thousands(theirs), ours/theirs)
		}
	}
	return nil
}

// measure returns the times from a put to its event, in microseconds, on a new cluster with n watchers.
func measure(ctx context.Context, start system, n int) (times []float64, err error) {
	var c harness.Cleanup
	defer c.Run()
	dir, err := c.TempDir()
	if err != nil {
		return nil, err
	}
	cl, err := start(ctx, dir, &c)
	if err != nil {
		return nil, err
	}
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	prefix := func(i int) string { return fmt.Sprintf("service/%d/", i%n) }
	events := make(chan time.Time, 1)
	for i := range n {
		loops.Go(func() { cl.watch(ctx, prefix(i), func() { events <- time.Now() }) })
	}
	for i := range n + *puts {
		key, began := prefix(i)+"key", time.Now()
		if err := cl.put(ctx, key); err != nil {
			return nil, err
		}
		select {
		case at := <-events:
			times = append(times, float64(at.Sub(began).Microseconds()))
		case <-time.After(10 * time.Second):
			return nil, fmt.Errorf("no event for %s", key)
		}
	}
	return times[n:], nil // the first event of each watcher only shows that it is running
}
