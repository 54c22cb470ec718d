package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// processScenarios measure memory and failover, with each member in a separate process. After the leader fails, both
// remaining members submit a command every 5 ms, and the first success ends the measurement.

var processScenarios = []scenario{{name: "resident memory of a member"}, {name: "writes after the leader was killed"}, {name: "writes after the leader was suspended"}}

// memberProgram is a runner that starts a process for each member in each measurement.
type memberProgram struct{ binary, system string }

func (p memberProgram) close() { os.Remove(p.binary) }

// build compiles a program that contains only the given system, with its log in memory. Other packages would add to the
// resident memory.
func build(system string) (runner, error) {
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

// child is the process of one member or of a cluster.
type child struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines *bufio.Scanner
}

func startChild(ctx context.Context, binary string, args ...string) (*child, error) {
	c := &child{cmd: exec.CommandContext(ctx, binary, args...)}
	c.cmd.Stderr = os.Stderr
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	c.lines = bufio.NewScanner(out)
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	return c, c.cmd.Start()
}

func (p memberProgram) measure(r scenario) (f measurement, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	configs, err := newConfigs("", false)
	if err != nil {
		return f, err
	}
	defer os.RemoveAll(configs[0].Certs)
	var all []*child
	defer func() {
		for _, c := range all {
			c.cmd.Process.Kill()
			c.cmd.Wait()
		}
	}()
	for _, config := range configs {
		spec, err := json.Marshal(config)
		if err != nil {
			return f, err
		}
		c, err := startChild(ctx, p.binary, "member", p.system, string(spec))
		if err != nil {
			return f, err
		}
		all = append(all, c)
	}
	for _, c := range all {
		if !c.lines.Scan() {
			return f, errors.New("a member exited before it was ready")
		}
	}
	time.Sleep(2 * time.Second) // let the members finish their startup work
	if r.name == processScenarios[0].name {
		for _, c := range all {
			f.memory += residentMiB(c.cmd.Process.Pid) / float64(len(all))
		}
		return f, nil
	}
	leader := -1
	for i, c := range all {
		fmt.Fprintln(c.in, "is-leader")
		if c.lines.Scan() && c.lines.Text() == "true" {
			leader = i
		}
	}
	if leader < 0 {
		return f, errors.New("no member is the leader")
	}
	signal := syscall.SIGSTOP
	if r.name == processScenarios[1].name {
		signal = syscall.SIGKILL
	}
	if err := all[leader].cmd.Process.Signal(signal); err != nil {
		return f, err
	}
	start := time.Now()
	first := make(chan struct{}, len(all))
	for i, c := range all {
		if i != leader {
			fmt.Fprintln(c.in, "write")
			go func() {
				if c.lines.Scan() {
					first <- struct{}{}
				}
			}()
		}
	}
	select {
	case <-first:
		f.took = time.Since(start)
		return f, nil
	case <-ctx.Done():
		return f, errors.New("no command succeeded")
	}
}

// runMember is the main function of a member's process. It responds to the requests on standard input: "write" starts
// submitting commands, and any other line asks whether the member is the leader.
func runMember(system, spec string) error {
	var p memberConfig
	if err := json.Unmarshal([]byte(spec), &p); err != nil {
		return err
	}
	ctx := context.Background()
	m, err := systems[system](ctx, p)
	if err != nil {
		return err
	}
	if err := waitReady(ctx, m); err != nil {
		return err
	}
	fmt.Println("ready")
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		if in.Text() != "write" {
			fmt.Println(m.isLeader())
			continue
		}
		var once sync.Once
		for range time.Tick(5 * time.Millisecond) {
			go func() {
				short, cancel := context.WithTimeout(ctx, callTimeout)
				defer cancel()
				if m.execute(short) == nil {
					once.Do(func() { fmt.Println("written") })
				}
			}()
		}
	}
	return in.Err()
}

// residentMiB returns the resident memory of a process.
func residentMiB(pid int) float64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := bytes.Cut(b, []byte("VmRSS:"))
	kib, _ := strconv.ParseFloat(strings.Fields(string(rest) + " 0")[0], 64)
	return kib / 1024
}
