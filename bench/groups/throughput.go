package main

import (
	"cmp"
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

// throughputScenarios returns the scenarios for logs on disk or in memory, with or without early commit.
func throughputScenarios(durable, earlyCommit bool) (rows []scenario) {
	add := func(name string, r scenario, callers ...int) {
		for _, n := range callers {
			r.name, r.callers = fmt.Sprintf("%s, %d", name, n), n
			rows = append(rows, r)
		}
	}
	setup := "disk"
	if !durable {
		setup = "memory"
	}
	if earlyCommit {
		setup = "early commit, " + setup
	} else {
		add(setup+", leader", scenario{role: member.isLeader, op: member.execute}, 1, 16, 256)
		rows = append(rows, scenario{name: setup + ", leader, 200/s", role: member.isLeader, callers: 1, op: member.execute, interval: time.Second / 200})
	}
	add(setup+", follower", scenario{role: follower, op: member.execute}, 1, 16, 256)
	add(setup+", reads beside a writer, leader", scenario{role: member.isLeader, op: member.read, busyWriter: true}, 1)
	add(setup+", reads beside a writer, follower", scenario{role: follower, op: member.read, busyWriter: true}, 1)
	if !durable && !earlyCommit {
		add("reads, leader", scenario{role: member.isLeader, op: member.read}, 1, 16)
		add("puts", scenario{role: keyLeader, op: member.put}, 1, 16, 256)
		add("gets", scenario{role: keyLeader, op: member.get}, 1)
	}
	return rows
}

// warmUp precedes all rows. A new process collects its small heap dozens of times per second, which would slow down the
// first row.
var warmUp = scenario{name: "warm-up", role: member.isLeader, callers: 256, op: member.execute}

// loadRunner is a runner that measures all rows on one cluster.
type loadRunner struct {
	*cluster
	system   string
	durable  bool
	duration time.Duration
}

// clusterStarter returns the start function of a suite whose measurements take d each. baseline is the value of -baseline.
func clusterStarter(dir, baseline string, earlyCommit bool, d time.Duration) func(string) (runner, error) {
	return func(system string) (runner, error) {
		binary, err := os.Executable()
		if err != nil {
			return nil, err
		}
		if system == baselineSystem {
			binary, system = baseline, "mosaik"
		}
		c, err := startCluster(binary, system, dir, features{Keys: true, EarlyCommit: earlyCommit})
		if err != nil {
			return nil, err
		}
		l := loadRunner{c, system, dir != "", d}
		_, err = l.load(warmUp, 500*time.Millisecond)
		err = errors.Join(err, c.awaitIdle())
		if err != nil {
			c.close()
		}
		return l, err
	}
}

func (l loadRunner) measure(r scenario) (m measurement, err error) {
	if l.system == floorSystem && r.callers > 1 {
		return m, errUnsupported
	}
	_, err = l.load(r, l.duration/4) // warm-up
	if err != nil {
		return m, err
	}
	const minPacedCalls = 200 // enough for a p99
	m, err = l.load(r, max(l.duration, minPacedCalls*r.interval))
	return m, errors.Join(err, l.awaitIdle())
}

// load runs a scenario for the duration d.
func (l loadRunner) load(r scenario, d time.Duration) (m measurement, err error) {
	caller, err := l.find(r)
	if err != nil {
		return m, err
	}
	var calls float64
	syncs := flushes()
	cpuBefore, switchesBefore, beforeErr := l.usage()
	err = caller.ask(fmt.Sprint("load ", d, " ", r.name), &calls, &m.rate, &m.p50, &m.p99)
	cpu, switches, afterErr := l.usage()
	m.cpu, m.switches = time.Duration(float64(cpu-cpuBefore)/calls), float64(switches-switchesBefore)/calls
	m.paced = r.interval > 0
	if l.durable {
		m.syncs = float64(flushes()-syncs) / calls
	}
	return m, cmp.Or(err, beforeErr, afterErr)
}

// runLoad runs the scenario's callers for the duration d. It returns a line with the number of calls, their rate and their
// latencies, or with an error. The rate is the sum of the callers' rates, so it does not depend on how long the last calls
// take.
func runLoad(m member, r scenario, d time.Duration) string {
	ctx, cancel := context.WithTimeout(context.Background(), d+callTimeout)
	defer cancel()
	latencies, rates, errs := make([]*hdrhistogram.Histogram, r.callers), make([]float64, r.callers), make([]error, r.callers)
	for n := range latencies {
		latencies[n] = hdrhistogram.New(100, int64(2*callTimeout), 2)
	}
	var wg sync.WaitGroup
	start := time.Now()
	var writeErr error
	if r.busyWriter {
		wg.Go(func() {
			for writeErr == nil && time.Since(start) < d {
				writeErr = m.execute(ctx)
			}
		})
	}
	for n, own := range latencies {
		wg.Go(func() {
			var err error
			t := time.Now()
			for err == nil && t.Sub(start) < d {
				err = r.op(m, ctx)
				now := time.Now()
				own.RecordValue(int64(now.Sub(t)))
				t = now
				if r.interval > 0 {
					time.Sleep(time.Until(start.Add(time.Duration(own.TotalCount()) * r.interval)))
					t = time.Now()
				}
			}
			rates[n], errs[n] = float64(own.TotalCount())/t.Sub(start).Seconds(), err
		})
	}
	wg.Wait()
	if err := cmp.Or(append(errs, writeErr)...); err != nil {
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	rate := 0.0
	all := hdrhistogram.New(100, int64(2*callTimeout), 2)
	for n, own := range latencies {
		all.Merge(own)
		rate += rates[n]
	}
	return fmt.Sprint(all.TotalCount(), rate, all.ValueAtQuantile(50), all.ValueAtQuantile(99))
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
