package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
)

// cluster is three members, each in its own process.
type cluster struct {
	members []*child
	root    string
}

// startCluster starts the members, and waits until each of them accepts commands or knows a leader. Their logs are in
// dir, or in memory if dir is empty.
func startCluster(binary, system, dir string, f features) (_ *cluster, err error) {
	configs, err := newConfigs(dir, dir != "")
	if err != nil {
		return nil, err
	}
	c := &cluster{root: configs[0].Certs}
	defer func() {
		if err != nil {
			c.close()
		}
	}()
	for _, config := range configs {
		config.features = f
		spec, _ := json.Marshal(config) // strings and numbers cannot fail
		m, err := startChild(binary, "member", system, string(spec))
		if err != nil {
			return nil, err
		}
		c.members = append(c.members, m)
	}
	return c, c.awaitIdle()
}

// awaitIdle waits for garbage collections and compactions, which must not slow down the next system.
func (c *cluster) awaitIdle() error {
	return harness.Concurrently(len(c.members), func(i int) error { return c.members[i].ask("idle") })
}

func (c *cluster) close() {
	for _, m := range c.members {
		m.cmd.Process.Kill()
		m.cmd.Wait()
	}
	os.RemoveAll(c.root)
}

// find returns the first member that has the role of a throughput scenario.
func (c *cluster) find(r scenario) (*child, error) {
	for _, m := range c.members {
		var matches bool
		err := m.ask("has-role "+r.name, &matches)
		if matches || err != nil {
			return m, err
		}
	}
	return nil, errors.New("no member is the leader")
}

// usage returns the CPU time and the context switches of all members since their start.
func (c *cluster) usage() (cpu time.Duration, switches int64, err error) {
	for _, m := range c.members {
		var nanoseconds, count int64
		err = errors.Join(err, m.ask("usage", &nanoseconds, &count))
		cpu, switches = cpu+time.Duration(nanoseconds), switches+count
	}
	return cpu, switches, err
}

// child is the process of a member.
type child struct {
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines *bufio.Scanner
}

func startChild(binary string, args ...string) (*child, error) {
	c := &child{cmd: exec.Command(binary, args...)}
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

// ask sends a request to runMember, and scans the response into results.
func (c *child) ask(request string, results ...any) error {
	fmt.Fprintln(c.in, request)
	if !c.lines.Scan() {
		return errors.New("a member has exited")
	}
	response := c.lines.Text()
	if response == errUnsupported.Error() {
		return errUnsupported
	}
	_, err := fmt.Sscan(response, results...)
	if err != nil {
		return errors.New(response)
	}
	return nil
}

// runMember is the main function of a member's process. It responds to each line of standard input with one line, until
// the input is closed.
func runMember(system, spec string) error {
	signal.Ignore(os.Interrupt, syscall.SIGPIPE) // the parent finishes its measurement
	var p memberConfig
	if err := json.Unmarshal([]byte(spec), &p); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	m, err := systems[system](ctx, p)
	if err != nil {
		return err
	}
	if err := waitReady(ctx, m); err != nil {
		return err
	}
	rows := make(map[string]scenario)
	for _, r := range slices.Concat(throughputScenarios(p.Durable, p.EarlyCommit), databaseScenarios, []scenario{warmUp}) {
		rows[r.name] = r
	}
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		switch request, argument, _ := strings.Cut(in.Text(), " "); request {
		case "idle":
			harness.AwaitIdle(time.Second, 10*time.Millisecond, 0.1)
			fmt.Println()
		case "has-role":
			fmt.Println(rows[argument].role(m))
		case "usage":
			var u syscall.Rusage
			_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for invalid arguments
			fmt.Println(u.Utime.Nano()+u.Stime.Nano(), u.Nvcsw+u.Nivcsw)
		case "load":
			duration, name, _ := strings.Cut(argument, " ")
			d, _ := time.ParseDuration(duration) // formatted by the parent
			fmt.Println(runLoad(m, rows[name], d))
		case "write":
			fmt.Println(awaitWrite(m))
		case "fill-log":
			fmt.Println(fillLog(m))
		case "acknowledged":
			fmt.Println(acknowledged.count.Swap(0), acknowledged.sum.Swap(0))
		case "stored":
			count, _ := strconv.ParseUint(argument, 10, 64) // formatted by the parent
			stored, lastCommit, err := awaitStored(count)
			if err != nil {
				return err
			}
			fmt.Println(stored.count, stored.sum, lastCommit.UnixNano())
		}
	}
	os.RemoveAll(p.Certs) // the parent has died
	return in.Err()
}
