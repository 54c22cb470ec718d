package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// processScenarios measure memory and failover. After the leader fails, both
// remaining members submit a command every 5 ms, and the first success ends the measurement.

var processScenarios = []scenario{{name: "resident memory of a member"}, {name: "writes after the leader was killed"}, {name: "writes after the leader was suspended"}}

// memberProgram is a runner that starts a process for each member in each measurement.
type memberProgram struct{ binary, system string }

func (p memberProgram) close() { os.Remove(p.binary) }

// build compiles a program that contains only the given system, with its log in memory. Other packages would add to the
// resident memory.
func build(system string) (runner, error) {
	if system == baselineSystem {
		return nil, errUnsupported
	}
	binary := filepath.Join(os.TempDir(), "bench-groups-"+system)
	out, err := exec.Command("go", "build", "-tags", "only,"+system, "-o", binary, "github.com/mosaik-go/mosaik/bench/groups").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("build for %s: %w: %s", system, err, out)
	}
	return memberProgram{binary, system}, dropPageCache(binary)
}

// dropPageCache evicts a file from the page cache. The kernel maps a freshly linked binary in larger chunks than a
// binary that it reads from disk, which adds several MiB of resident memory.
func dropPageCache(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	return errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
}

func (p memberProgram) measure(r scenario) (f measurement, err error) {
	if p.system == floorSystem {
		return f, errUnsupported
	}
	c, err := startCluster(p.binary, p.system, "", features{})
	if err != nil {
		return f, err
	}
	defer c.close()
	time.Sleep(2 * time.Second) // let the members finish their startup work
	if r.name == processScenarios[0].name {
		for _, m := range c.members {
			f.memory += residentMiB(m.cmd.Process.Pid) / float64(len(c.members))
		}
		return f, nil
	}
	leader, err := c.find(warmUp)
	if err != nil {
		return f, err
	}
	signal := syscall.SIGSTOP
	if r.name == processScenarios[1].name {
		signal = syscall.SIGKILL
	}
	if err := leader.cmd.Process.Signal(signal); err != nil {
		return f, err
	}
	start := time.Now()
	results := make(chan error, len(c.members))
	for _, m := range c.members {
		if m != leader {
			go func() { results <- m.ask("write", new(int)) }()
		}
	}
	err = <-results
	f.took = time.Since(start)
	return f, err
}

// awaitWrite submits commands until one succeeds, and returns "1" or the text of an error.
func awaitWrite(m member) string {
	ctx, succeed := context.WithTimeout(context.Background(), 2*time.Minute)
	defer succeed()
	for ticks := time.Tick(5 * time.Millisecond); ctx.Err() == nil; {
		go func() {
			short, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			if m.execute(short) == nil {
				succeed()
			}
		}()
		select {
		case <-ticks:
		case <-ctx.Done():
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return "no command succeeded"
	}
	return "1"
}

// residentMiB returns the resident memory of a process.
func residentMiB(pid int) float64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := bytes.Cut(b, []byte("VmRSS:"))
	kib, _ := strconv.ParseFloat(strings.Fields(string(rest) + " 0")[0], 64)
	return kib / 1024
}
