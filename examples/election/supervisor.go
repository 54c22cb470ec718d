package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

const (
	processes   = 5 // a quorum of five survives two kills
	kills       = 2
	stepTimeout = time.Minute // limit for each step
)

// nodeNames are the names of the processes.
var nodeNames = [processes]string{"ada", "bob", "cem", "dot", "eva"}

// candidate is the supervisor's view of one process.
type candidate struct {
	name   string
	cmd    *exec.Cmd
	input  interface{ Close() error }
	peer   string
	leader string // the leader that this process last reported
	voters int
	killed bool
}

// report is a line that a process printed. An empty kind means that the process has exited.
type report struct {
	from       *candidate
	kind, peer string
	voters     int
}

// supervise starts the processes, kills the leaders, and prints each leader to out.
func supervise(ctx context.Context, out io.Writer) (err error) {
	name := "example election " + id.Random().Short()
	reports := make(chan report, 64)
	done := make(chan struct{})
	var all []*candidate
	defer func() {
		close(done)
		for _, c := range all {
			c.input.Close()
		}
		for _, c := range all {
			if e := c.cmd.Wait(); e != nil && !c.killed {
				err = errors.Join(err, fmt.Errorf("process %d: %w", c.cmd.Process.Pid, e))
			}
		}
	}()
	for _, nodeName := range nodeNames {
		c, err := start(name, nodeName, reports, done)
		if err != nil {
			return err
		}
		all = append(all, c)
	}
	fmt.Fprintf(out, "%d processes that share only the network name %q\n", processes, name)

	// until handles reports until the condition holds.
	until := func(what string, holds func() bool) error {
		limit := time.After(stepTimeout)
		for !holds() {
			select {
			case r := <-reports:
				if r.kind == "" {
					if !r.from.killed {
						return fmt.Errorf("process %d exited unexpectedly", r.from.cmd.Process.Pid)
					}
					continue
				}
				r.from.update(r)
			case <-limit:
				return fmt.Errorf("timed out after %v waiting for %s", stepTimeout, what)
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		return nil
	}

	if err := until("one leader and five voters", func() bool { return agreedLeader(all) != nil && allVote(all) }); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s leads\n", agreedLeader(all).name)
	for range kills {
		old := agreedLeader(all)
		old.killed = true
		if err := old.cmd.Process.Kill(); err != nil {
			return err
		}
		started := time.Now()
		if err := until("all survivors to agree on a new leader", func() bool { return agreedLeader(all) != nil }); err != nil {
			return err
		}
		fmt.Fprintf(out, "%s was killed; %s leads, all survivors agreed after %v\n", old.name, agreedLeader(all).name, time.Since(started).Round(time.Millisecond))
	}
	return nil
}

// start runs a candidate as a child process of this executable.
func start(name, nodeName string, reports chan<- report, done <-chan struct{}) (*candidate, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := &candidate{name: nodeName, cmd: exec.Command(self, "-name", name, "-as", nodeName)}
	c.cmd.Stderr = os.Stderr
	if c.input, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		for lines := bufio.NewScanner(out); ; {
			r := report{from: c}
			if lines.Scan() {
				fmt.Sscan(lines.Text(), &r.kind, &r.peer, &r.voters)
			}
			select {
			case reports <- r:
			case <-done:
				return
			}
			if r.kind == "" {
				return
			}
		}
	}()
	return c, nil
}

func (c *candidate) update(r report) {
	switch r.kind {
	case "here":
		c.peer, c.voters = r.peer, r.voters
	case "leader":
		c.leader = r.peer
	case "voters":
		c.voters = r.voters
	}
}

// agreedLeader returns the running process that all running processes report as the leader, or nil if there is none.
func agreedLeader(all []*candidate) *candidate {
	named := ""
	for _, c := range all {
		switch {
		case c.killed:
		case c.leader == "" || named != "" && named != c.leader:
			return nil
		default:
			named = c.leader
		}
	}
	for _, c := range all {
		if c.peer == named && !c.killed {
			return c
		}
	}
	return nil
}

// allVote reports whether every process counts all processes as voters. Until then, two kills could cause quorum loss.
func allVote(all []*candidate) bool {
	for _, c := range all {
		if c.voters != len(all) {
			return false
		}
	}
	return true
}
