// Package harness holds the control flow that the benchmark programs share.
package harness

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// Main parses the flags and calls run with a context that SIGINT and SIGTERM cancel. It exits if run fails.
func Main(run func(context.Context) error) {
	log.SetFlags(0)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		log.Fatal(err)
	}
}

// Counts parses a comma-separated list of positive integers. It exits if the list is invalid.
func Counts(list string) (counts []int) {
	if list == "" {
		return nil
	}
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			log.Fatalf("%q is not a positive integer", text)
		}
		counts = append(counts, n)
	}
	return counts
}

// Turns yields the round, from 1 on, and the index of each system in that round. Each round starts with a different
// system.
func Turns(rounds, systems int) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for turn := range rounds * systems {
			round := turn / systems
			if !yield(round+1, (round+turn)%systems) {
				return
			}
		}
	}
}

// Concurrently calls do with each index below n on a separate goroutine, and returns all errors.
func Concurrently(n int, do func(i int) error) error {
	var all sync.WaitGroup
	errs := make([]error, n)
	for i := range n {
		all.Go(func() { errs[i] = do(i) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// CPUTime returns the user and system CPU time that the process has used.
func CPUTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BuildMosaik builds the mosaik command at path. The working directory must be the root of this module.
func BuildMosaik(ctx context.Context, path string) error { return BuildMosaikFrom(ctx, "..", path) }

// BuildMosaikFrom builds the mosaik command of the source tree at root. The path of the result must be absolute.
func BuildMosaikFrom(ctx context.Context, root, path string) error {
	if output, err := exec.CommandContext(ctx, "go", "build", "-C", root, "-o", path, "./cmd/mosaik").CombinedOutput(); err != nil {
		return fmt.Errorf("build mosaik: %w\n%s", err, output)
	}
	return nil
}

// Cleanup is a stack of shutdown functions. It is not safe for concurrent use.
type Cleanup []func()

// Add adds a function.
func (c *Cleanup) Add(f func()) { *c = append(*c, f) }

// Run calls the functions in reverse order.
func (c *Cleanup) Run() {
	for _, f := range slices.Backward(*c) {
		f()
	}
}

// TempDir creates a directory that Run removes.
func (c *Cleanup) TempDir() (string, error) {
	dir, err := os.MkdirTemp("", "bench-")
	if err == nil {
		c.Add(func() { os.RemoveAll(dir) })
	}
	return dir, err
}

// AwaitIdle waits up to timeout until this process uses less than the given share of a core for one interval.
func AwaitIdle(timeout, interval time.Duration, share float64) {
	for range timeout / interval {
		before := CPUTime()
		time.Sleep(interval)
		if float64(CPUTime()-before) < share*float64(interval) {
			return
		}
	}
}
