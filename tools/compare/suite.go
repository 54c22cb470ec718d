package main

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
)

// suite is the compiled tests of a package.
type suite struct{ binary, dir string }

// result is one line of the output of a benchmark.
type result struct {
	name       string // without the suffix for GOMAXPROCS
	operations int
	line       string
}

// executor runs a command and returns its standard output, like [output].
type executor func(*exec.Cmd) (string, error)

// run runs the benchmarks that match a pattern in one process. It also returns the CPU time of that process and of the
// children that it has waited for.
func (s suite) run(ctx context.Context, execute executor, pattern, length string, flags ...string) ([]result, time.Duration, error) {
	flags = append(flags, "-test.run=^$", "-test.benchmem", "-test.bench="+pattern, "-test.benchtime="+length)
	cmd := exec.CommandContext(ctx, s.binary, flags...)
	cmd.Dir = s.dir
	out, err := execute(cmd)
	if err != nil {
		return nil, 0, err
	}
	return parse(out, runtime.GOMAXPROCS(0)), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), nil
}

// parse returns the results in the output of benchmarks that ran with the given GOMAXPROCS.
func parse(out string, procs int) (results []result) {
	for line := range strings.Lines(out) {
		fields := strings.Fields(line)
		if len(fields) < 4 || !strings.HasPrefix(fields[0], "Benchmark") {
			continue
		}
		operations, err := strconv.Atoi(fields[1])
		if err != nil {
			continue
		}
		name := fields[0]
		if procs > 1 {
			name = strings.TrimSuffix(name, "-"+strconv.Itoa(procs))
		}
		results = append(results, result{name, operations, strings.TrimSpace(line)})
	}
	return results
}

// setupOperations is the length of the run that measures the setup of a benchmark. Package testing repeats the setup for
// any length above one, so a run of this length does as much setup as a long run.
const setupOperations = 2

// measure runs one benchmark again, and returns its line and its CPU nanoseconds per operation. That time excludes the
// setup, unless the benchmark has too few operations to separate the two.
func (s suite) measure(ctx context.Context, execute executor, b result) (string, float64, error) {
	line, cpu, err := s.runOne(ctx, execute, b.name, b.operations)
	if err != nil {
		return "", 0, err
	}
	operations := b.operations
	if operations > setupOperations {
		_, setup, err := s.runOne(ctx, execute, b.name, setupOperations)
		if err != nil {
			return "", 0, err
		}
		cpu, operations = max(cpu-setup, 0), operations-setupOperations
	}
	return line, float64(cpu) / float64(operations), nil
}

func (s suite) runOne(ctx context.Context, execute executor, name string, operations int) (line string, cpu time.Duration, err error) {
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
	longerNames := "-test.skip=" + pattern + "/." // the pattern of "A/1" also selects "A/1/plain"
	results, cpu, err := s.run(ctx, execute, pattern, strconv.Itoa(operations)+"x", longerNames)
	if err != nil {
		return "", 0, err
	}
	if len(results) != 1 {
		return "", 0, fmt.Errorf("%s has %d results instead of one", name, len(results))
	}
	return results[0].line, cpu, nil
}
