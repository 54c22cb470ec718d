//go:build unix

package main

import (
	"context"
	"fmt"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

const (
	// timeSlice is how long a process runs before the other one does. It is far below the election timeout of a group.
	timeSlice = 40 * time.Millisecond
	// minCPU is the least CPU time of a measurement. A shorter one mostly measures the start of the process.
	minCPU = 100 * time.Millisecond
)

// interleaved runs both suites at once, but suspends them in turn. Each has all CPUs while it runs, and a change of the
// host's speed affects both alike. The result is the new suite's CPU time as a percentage of the old suite's, so that
// the speed of the host cancels out. It omits the benchmark's own results, which include the suspensions.
//
// The old suite has no line, because benchstat's p-values are too small for a baseline that is always 100.
func interleaved(ctx context.Context, suites [2]suite, b result, first int) (lines [2]string, _ error) {
	var (
		running = make(scheduler, 1)
		cpu     [2]float64
		errs    [2]error
		wg      sync.WaitGroup
	)
	execute := func(cmd *exec.Cmd) (string, error) { return outputOf(cmd, running.run) }
	for _, i := range [2]int{first, 1 - first} {
		wg.Go(func() { _, cpu[i], errs[i] = suites[i].measure(ctx, execute, b) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			return lines, fmt.Errorf("the %s revision: %w", labels[i], err)
		}
	}
	if min(cpu[0], cpu[1])*float64(b.operations) < float64(minCPU) {
		return lines, fmt.Errorf("%s takes less than %v of CPU time; increase -time", b.name, minCPU)
	}
	lines[1] = fmt.Sprintf("%s\t%d\t%g percent-of-old-cpu", b.name, b.operations, 100*cpu[1]/cpu[0])
	return lines, nil
}

// scheduler lets one process run at a time. It has a capacity of one, and holds an element while a process runs.
type scheduler chan struct{}

// run starts a command and waits for it. After each time slice, it suspends the process in favor of a waiting one. It
// does not suspend the children of the process.
func (s scheduler) run(cmd *exec.Cmd) error {
	s <- struct{}{}
	defer func() { <-s }()
	err := cmd.Start()
	if err != nil {
		return err
	}
	exited := make(chan error)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case err := <-exited:
			return err
		case <-time.After(timeSlice):
		}
		// The signals fail only if the process has exited, which the next iteration detects.
		_ = cmd.Process.Signal(syscall.SIGSTOP)
		<-s
		s <- struct{}{}
		_ = cmd.Process.Signal(syscall.SIGCONT)
	}
}
