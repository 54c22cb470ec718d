// Compare runs the Go benchmarks of a package at two commits, and prints their differences with confidence intervals:
//
//	go run -C tools ./compare [-rounds N] [-time D] [-cpu] OLD NEW PACKAGE PATTERN
//
// OLD and NEW are revisions; "." stands for the working tree. PACKAGE is a directory relative to the root of the
// repository, and PATTERN selects benchmarks like the flag -bench of go test.
//
// The commits alternate, so that changes of the host's speed affect both. Beside the time and the allocations, the
// report has the CPU time of the whole process per operation. After an interrupt or an error, the report covers the
// measurements that are complete. A benchmark that one commit lacks is only listed by name.
//
// With -cpu, the report has only the CPU time, but with much narrower intervals; see [interleaved].
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// labels name the two revisions in the report and in errors.
var labels = [2]string{"old", "new"}

func main() {
	rounds := flag.Int("rounds", 10, "measurements per commit; a confidence interval needs at least 6")
	length := flag.String("time", "1s", "the length of a measurement, like -benchtime of go test")
	onlyCPU := flag.Bool("cpu", false, "compare only the CPU time, with the commits alternating many times per second")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run -C tools ./compare [flags] OLD NEW PACKAGE PATTERN")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() != 4 || *rounds < 1 {
		flag.Usage()
		os.Exit(2)
	}
	measure := consecutive
	if *onlyCPU {
		measure = interleaved
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := compare(ctx, measure, [2]string{flag.Arg(0), flag.Arg(1)}, flag.Arg(2), flag.Arg(3), *length, *rounds)
	if err != nil && ctx.Err() != nil { // The error is from the benchmark that the signal has ended.
		err = context.Cause(ctx)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func compare(ctx context.Context, measure method, revisions [2]string, pkg, pattern, length string, rounds int) error {
	temporary, err := os.MkdirTemp("", "compare")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary)
	var suites [2]suite
	for i, label := range labels {
		fmt.Fprintln(os.Stderr, "building", revisions[i])
		suites[i], err = build(ctx, revisions[i], pkg, filepath.Join(temporary, label))
		if err != nil {
			return err
		}
	}
	// The first runs find the benchmarks, and the number of operations that both commits then execute.
	var found [2][]result
	for i, length := range [2]string{"1x", length} {
		found[i], _, err = suites[i].run(ctx, output, pattern, length)
		if err != nil {
			return err
		}
	}
	benchmarks := common(os.Stdout, found)
	if len(benchmarks) == 0 {
		return fmt.Errorf("no benchmark in %s matches %q at both revisions", pkg, pattern)
	}
	results, err := collect(ctx, measure, suites, benchmarks, rounds)
	if results[1] == "" {
		return err
	}
	return errors.Join(err, report(context.WithoutCancel(ctx), temporary, results))
}

// common returns the new suite's results for the benchmarks that both suites have, and reports the others to w.
func common(w io.Writer, found [2][]result) (shared []result) {
	for i, results := range found {
		for _, b := range results {
			if !slices.ContainsFunc(found[1-i], func(other result) bool { return other.name == b.name }) {
				fmt.Fprintf(w, "only the %s revision has %s\n", labels[i], b.name)
			} else if i == 1 {
				shared = append(shared, b)
			}
		}
	}
	return shared
}

// method measures a benchmark with both suites, starting with suites[first], and returns one line for each. The line
// of the old suite is empty if the other line is relative to it.
type method func(ctx context.Context, suites [2]suite, b result, first int) ([2]string, error)

// consecutive runs one suite after the other, and adds the CPU time to the results of the benchmark.
func consecutive(ctx context.Context, suites [2]suite, b result, first int) (lines [2]string, _ error) {
	for _, i := range [2]int{first, 1 - first} {
		line, cpu, err := suites[i].measure(ctx, output, b)
		if err != nil {
			return lines, fmt.Errorf("the %s revision: %w", labels[i], err)
		}
		lines[i] = fmt.Sprintf("%s\t%g cpu-ns/op", line, cpu)
	}
	return lines, nil
}

// collect measures each benchmark in every round, and returns the lines of each suite. After an error or an interrupt,
// it also returns the measurements that both suites have completed.
func collect(ctx context.Context, measure method, suites [2]suite, benchmarks []result, rounds int) (results [2]string, _ error) {
	for round := range rounds {
		fmt.Fprintf(os.Stderr, "round %d of %d\n", round+1, rounds)
		for _, b := range benchmarks {
			lines, err := measure(ctx, suites, b, round%2)
			if err != nil {
				return results, err
			}
			for i, line := range lines {
				results[i] += line + "\n"
			}
		}
	}
	return results, nil
}

// report prints benchstat's comparison of the results. It writes its files to dir.
func report(ctx context.Context, dir string, results [2]string) error {
	args := []string{"tool", "benchstat"}
	for i, label := range labels {
		file := filepath.Join(dir, label+".txt")
		if err := os.WriteFile(file, []byte(results[i]), 0o600); err != nil {
			return err
		}
		args = append(args, label+"="+file)
	}
	tables, err := output(exec.CommandContext(ctx, "go", args...))
	fmt.Print(tables)
	return err
}

// build compiles the tests of a package at a revision. It creates the directory dir for its files.
func build(ctx context.Context, revision, pkg, dir string) (suite, error) {
	root, err := output(exec.CommandContext(ctx, "git", "rev-parse", "--show-toplevel"))
	if err != nil {
		return suite{}, err
	}
	root = strings.TrimSpace(root)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return suite{}, err
	}
	var steps [][]string
	if revision != "." {
		archive := dir + ".tar"
		steps = [][]string{{"git", "-C", root, "archive", "-o", archive, "--end-of-options", revision}, {"tar", "-C", dir, "-xf", archive}}
		root = dir
	}
	s := suite{binary: filepath.Join(dir, "benchmarks.test"), dir: filepath.Join(root, pkg)}
	// With -trimpath, the packages that are the same at both commits are compiled only once.
	for _, step := range append(steps, []string{"go", "test", "-C", s.dir, "-c", "-trimpath", "-vet=off", "-o", s.binary}) {
		if _, err := output(exec.CommandContext(ctx, step[0], step[1:]...)); err != nil {
			return suite{}, err
		}
	}
	return s, nil
}

// output runs a command and returns its standard output. An error includes everything that the command has printed.
func output(cmd *exec.Cmd) (string, error) { return outputOf(cmd, (*exec.Cmd).Run) }

// outputOf is like output, with a function that starts the command and waits for it.
func outputOf(cmd *exec.Cmd, run func(*exec.Cmd) error) (string, error) {
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := run(cmd)
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, &stdout, &stderr)
	}
	return stdout.String(), nil
}
