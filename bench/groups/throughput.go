package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/mosaik-go/mosaik/bench/harness"
)

// callTimeout limits each call. A call that times out fails the scenario.
const callTimeout = 10 * time.Second

// throughputScenarios returns the scenarios for logs in dir, or in memory if dir is empty.
func throughputScenarios(dir string) (rows []scenario) {
	add := func(name string, role role, op func(member, context.Context) error, callers ...int) {
		for _, n := range callers {
			rows = append(rows, scenario{fmt.Sprintf("%s, %d", name, n), role, n, op})
		}
	}
	storage := "disk"
	if dir == "" {
		storage = "memory"
	}
	add(storage+", leader", member.isLeader, member.execute, 1, 16, 256)
	add(storage+", follower", follower, member.execute, 1, 16, 256)
	if dir == "" {
		add("reads, leader", member.isLeader, member.read, 1, 16)
		add("puts", keyLeader, member.put, 1, 16, 256)
		add("gets", keyLeader, member.get, 1)
	}
	return rows
}

// clusterProcess is a runner whose three members share a child process; see runCluster.
type clusterProcess struct{ *child }

// clusterStarter returns the start function of a suite whose measurements take d each.
func clusterStarter(dir string, d time.Duration) func(string) (runner, error) {
	return func(system string) (runner, error) {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		c, err := startChild(context.Background(), self, "cluster", system, dir, d.String())
		if err != nil {
			return nil, err
		}
		if !c.lines.Scan() {
			return nil, fmt.Errorf("the cluster did not start: %w", c.cmd.Wait())
		}
		return clusterProcess{c}, nil
	}
}

func (c clusterProcess) measure(r scenario) (m measurement, err error) {
	fmt.Fprintln(c.in, r.name)
	if !c.lines.Scan() {
		return m, errors.New("the cluster has exited")
	}
	response := c.lines.Text()
	if response == errUnsupported.Error() {
		return m, errUnsupported
	}
	if _, err := fmt.Sscan(response, &m.rate, &m.p50, &m.p99, &m.syncs); err != nil {
		return m, errors.New(response)
	}
	return m, nil
}

func (c clusterProcess) close() {
	c.in.Close()
	c.cmd.Wait()
}

// runCluster is the main function of a cluster's process. It reads names of scenarios from standard input until that is
// closed, and responds to each with a measurement or an error.
func runCluster(system, dir, duration string) error {
	signal.Ignore(os.Interrupt, syscall.SIGPIPE) // the cluster must remove its files
	d, err := time.ParseDuration(duration)
	if err != nil {
		return err
	}
	cl, err := start(context.Background(), system, dir, dir != "")
	if err != nil {
		return err
	}
	defer cl.close()
	// The garbage collection and the compactions of this system must not slow down the next system.
	awaitIdle := func() { harness.AwaitIdle(time.Second, 10*time.Millisecond, 0.2) }
	// A new process collects its small heap dozens of times per second, which would slow down the first row.
	if _, err := cl.runLoad(scenario{role: member.isLeader, callers: 256, op: member.execute}, 500*time.Millisecond); err != nil {
		return err
	}
	awaitIdle()
	fmt.Println("ready")
	rows, in := throughputScenarios(dir), bufio.NewScanner(os.Stdin)
	for in.Scan() {
		r := rows[slices.IndexFunc(rows, func(r scenario) bool { return r.name == in.Text() })]
		m, err := cl.runLoad(r, d/4) // warm-up
		if err == nil {
			m, err = cl.runLoad(r, d)
		}
		if dir == "" {
			m.syncs = 0
		}
		awaitIdle()
		if err != nil {
			fmt.Println(strings.ReplaceAll(err.Error(), "\n", "; "))
		} else {
			fmt.Println(m.rate, int64(m.p50), int64(m.p99), m.syncs)
		}
	}
	return in.Err()
}

// runLoad runs the scenario's callers for the duration d. The rate is the sum of the callers' rates, so it does not depend
// on how long the last calls take.
func (c *cluster) runLoad(r scenario, d time.Duration) (result measurement, failed error) {
	i := slices.IndexFunc(c.members[:], r.role)
	if i < 0 {
		return result, errors.New("no member is the leader")
	}
	ctx, cancel := context.WithTimeout(context.Background(), d+callTimeout)
	defer cancel()
	latencies, rates, errs := make([]*hdrhistogram.Histogram, r.callers), make([]float64, r.callers), make([]error, r.callers)
	for n := range latencies {
		latencies[n] = hdrhistogram.New(100, int64(2*callTimeout), 2)
	}
	var wg sync.WaitGroup
	syncs, start := flushes(), time.Now()
	for n, own := range latencies {
		wg.Go(func() {
			var err error
			t := time.Now()
			for err == nil && t.Sub(start) < d {
				err = r.op(c.members[i], ctx)
				now := time.Now()
				own.RecordValue(int64(now.Sub(t)))
				t = now
			}
			rates[n], errs[n] = float64(own.TotalCount())/t.Sub(start).Seconds(), err
		})
	}
	wg.Wait()
	syncs = flushes() - syncs
	all := hdrhistogram.New(100, int64(2*callTimeout), 2)
	for n, own := range latencies {
		all.Merge(own)
		result.rate += rates[n]
	}
	result.p50, result.p99 = time.Duration(all.ValueAtQuantile(50)), time.Duration(all.ValueAtQuantile(99))
	result.syncs = float64(syncs) / float64(all.TotalCount())
	return result, cmp.Or(errs...)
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
