// Compare runs the Go benchmarks of a package at two commits, and prints their differences with confidence intervals:
//
//	go run -C tools ./compare [-rounds N] [-time D] OLD NEW PACKAGE PATTERN
//
// OLD and NEW are revisions; "." stands for the working tree. PACKAGE is a directory relative to the root of the
// repository, and PATTERN selects benchmarks like the flag -bench of go test.
//
// The commits alternate, so that changes of the host's speed affect both. Beside the time and the allocations, the
// report has the CPU time of the whole process per operation, which varies far less on a shared host.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
)

func main() {
	rounds := flag.Int("rounds", 10, "measurements per commit; a confidence interval needs at least 6")
	length := flag.String("time", "1s", "the length of a measurement, like -benchtime of go test")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "usage: go run -C tools ./compare [flags] OLD NEW PACKAGE PATTERN")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() != 4 || *rounds < 1 {
		flag.Usage()
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := compare(ctx, [2]string{flag.Arg(0), flag.Arg(1)}, flag.Arg(2), flag.Arg(3), *length, *rounds)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "compare:", err)
		os.Exit(1)
	}
}

func compare(ctx context.Context, revisions [2]string, pkg, pattern, length string, rounds int) error {
	temporary, err := os.MkdirTemp("", "compare")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temporary)
	var suites [2]suite
	for i, name := range [2]string{"old", "new"} {
		fmt.Fprintln(os.Stderr, "building", revisions[i])
		suites[i], err = build(ctx, revisions[i], pkg, filepath.Join(temporary, name))
		if err != nil {
			return err
		}
	}
	// The first run finds the benchmarks, and the number of operations that both commits then execute.
	benchmarks, _, err := suites[1].run(ctx, pattern, length)
	if err != nil {
		return err
	}
	if len(benchmarks) == 0 {
		return fmt.Errorf("no benchmark in %s matches %q", pkg, pattern)
	}
	var results [2]strings.Builder
	for round := range rounds {
		fmt.Fprintf(os.Stderr, "round %d of %d\n", round+1, rounds)
		for _, b := range benchmarks {
			for _, i := range [2]int{round % 2, 1 - round%2} {
				line, err := suites[i].measure(ctx, b)
				if err != nil {
					return fmt.Errorf("%s: %w", revisions[i], err)
				}
				results[i].WriteString(line + "\n")
			}
		}
	}
	args := []string{"tool", "benchstat"}
	for i, name := range [2]string{"old", "new"} {
		file := filepath.Join(temporary, name+".txt")
		if err := os.WriteFile(file, []byte(results[i].String()), 0o600); err != nil {
			return err
		}
		args = append(args, name+"="+file)
	}
	report, err := output(exec.CommandContext(ctx, "go", args...))
	fmt.Print(report)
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
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), nil
}
