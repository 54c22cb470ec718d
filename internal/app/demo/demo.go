// Package demo implements examples/demo and "mosaik demo". It starts several processes on this host that discover each
// other and form a group, kills the leader with SIGKILL, and verifies that no acknowledged command was lost.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

const (
	minNodes = 3 // the smallest group that survives the loss of a member
	maxNodes = 20

	stepTimeout   = time.Minute            // limit for each step; allows for a busy host
	startInterval = 120 * time.Millisecond // staggers the starts, so that the table shows nodes joining
)

// Config configures a demo run.
type Config struct {
	Nodes int           // number of processes, from 3 to 20
	Load  time.Duration // duration of the load before and after the kill
	Plain bool          // disables the live table on a terminal
	Out   io.Writer
}

// Default values for the fields of [Config].
const (
	DefaultNodes = 5
	DefaultLoad  = 2 * time.Second
)

// demo is the state of one run. It is owned by the goroutine that calls [Run].
type demo struct {
	Config
	view      *view
	processes []*process
	changed   chan struct{} // signaled when any process reports or exits; capacity 1
	result    summary
}

// Run runs the demo and returns an error unless every acknowledged command is in the final sum exactly once.
func Run(ctx context.Context, cfg Config) (err error) {
	if cfg.Nodes < minNodes || cfg.Nodes > maxNodes {
		return fmt.Errorf("--nodes %d: want %d to %d", cfg.Nodes, minNodes, maxNodes)
	}
	if cfg.Load <= 0 {
		return fmt.Errorf("--load %v: want a positive duration", cfg.Load)
	}
	d := &demo{Config: cfg, changed: make(chan struct{}, 1)}
	d.view = newView(cfg.Out, cfg.Plain)
	defer func() {
		for _, p := range d.processes {
			if e := p.stop(); e != nil && ctx.Err() == nil { // Ctrl-C also interrupts the workers
				err = errors.Join(err, e)
			}
		}
		d.view.close()
		if err == nil {
			d.result.print(cfg.Out)
			err = d.result.verify()
		}
	}()
	return d.runSteps(ctx)
}

// runSteps runs the steps of the demo in order.
func (d *demo) runSteps(ctx context.Context) error {
	network := "mosaik-demo-" + id.Random().Short()
	d.view.logf("network %q: %d processes that share only this name", network, d.Nodes)

	var lastStart time.Time
	for i := range d.Nodes {
		p, err := start(network, workerName(i), d.notify)
		if err != nil {
			return err
		}
		lastStart = time.Now()
		d.processes = append(d.processes, p)
		if err := d.wait(ctx, "the process to start", startInterval, func([]state) bool { return false }); err != nil && !errors.Is(err, errStepTimeout) {
			return err
		}
	}
	if err := d.wait(ctx, "all processes to see each other", stepTimeout, func(all []state) bool {
		return every(all, func(s state) bool { return s.last.Peers == d.Nodes-1 })
	}); err != nil {
		return err
	}
	d.view.logf("all %d see each other, %s after the last one started", d.Nodes, humanize.Duration(time.Since(lastStart)))

	first, err := d.waitLeader(ctx, "the group to form", func(all []state, _ *state) bool {
		return every(all, func(s state) bool {
			return s.last.Online && s.last.Members == d.Nodes && s.last.Voters == voters(d.Nodes)
		})
	})
	if err != nil {
		return err
	}
	d.view.logf("one group of %d members, %d voters, leader %s; every process is sending commands", d.Nodes, voters(d.Nodes), first.name)

	if err := d.broadcast(requestStart); err != nil {
		return err
	}
	if err := d.idle(ctx, d.Load); err != nil {
		return err
	}
	if err := d.killLeader(ctx); err != nil {
		return err
	}
	if err := d.idle(ctx, d.Load); err != nil {
		return err
	}
	return d.audit(ctx)
}

// killLeader kills the leader with SIGKILL, and waits until all other processes are online under a new leader.
func (d *demo) killLeader(ctx context.Context) error {
	old, err := d.waitLeader(ctx, "a leader to kill", func([]state, *state) bool { return true })
	if err != nil {
		return err
	}
	for _, p := range d.processes {
		if p.name == old.name {
			if err := p.kill(); err != nil {
				return fmt.Errorf("demo: kill %s: %w", p.name, err)
			}
		}
	}
	killed := time.Now()
	d.view.logf("kill -9 %d: killed the leader %s", old.pid, old.name)
	next, err := d.waitLeader(ctx, "a new leader", func(all []state, l *state) bool {
		return every(all, func(s state) bool { return s.last.Leader == l.last.Peer && s.last.Online })
	})
	if err != nil {
		return err
	}
	d.result.failover = time.Since(killed)
	d.view.logf("%s leads now; all survivors agreed after %s", next.name, humanize.Duration(d.result.failover))
	return nil
}

// audit stops the load, asks each process to read the sums from the group, and stores the reports in the summary.
func (d *demo) audit(ctx context.Context) error {
	if err := d.broadcast(requestPause); err != nil {
		return err
	}
	if err := d.wait(ctx, "in-flight commands to complete", stepTimeout, func(all []state) bool {
		return every(all, func(s state) bool { return s.paused })
	}); err != nil {
		return err
	}
	names := make([]string, len(d.processes))
	for i, p := range d.processes {
		names[i] = p.name
	}
	if err := d.broadcast(requestAudit + " " + strings.Join(names, " ")); err != nil {
		return err
	}
	if err := d.wait(ctx, "the audit", stepTimeout, func(all []state) bool {
		return every(all, func(s state) bool { return s.audited != nil })
	}); err != nil {
		return err
	}
	d.result.states = d.states()
	d.view.logf("commands stopped; each survivor has read the sums from the group with strong reads")
	return nil
}

// broadcast sends a request to all processes that were not killed.
func (d *demo) broadcast(request string) error {
	for _, p := range d.processes {
		if s := p.state(); s.killed {
			continue
		}
		if err := p.send(request); err != nil {
			return err
		}
	}
	return nil
}

// errStepTimeout is returned when a step does not complete in time.
var errStepTimeout = errors.New("demo: timed out")

// wait redraws the view until done returns true for the states of the processes. It fails if the timeout expires, ctx
// is canceled, or a process exits unexpectedly.
func (d *demo) wait(ctx context.Context, what string, timeout time.Duration, done func([]state) bool) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		all := d.states()
		d.view.draw(all)
		for _, s := range all {
			if s.exited && !s.killed {
				return fmt.Errorf("demo: process %s died: %s", s.name, strings.TrimSpace(s.stderr))
			}
		}
		if done(all) {
			return nil
		}
		select {
		case <-d.changed:
		case <-timer.C:
			return fmt.Errorf("%w waiting for %s after %s%s", errStepTimeout, what, humanize.Duration(timeout), offlineReasons(all))
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// waitLeader waits until there is exactly one leader and done returns true, and returns the leader's state. The leader
// may have changed by the time that waitLeader returns.
func (d *demo) waitLeader(ctx context.Context, what string, done func([]state, *state) bool) (leader *state, err error) {
	err = d.wait(ctx, what, stepTimeout, func(all []state) bool {
		leader = leaderOf(all)
		return leader != nil && done(all, leader)
	})
	return leader, err
}

// offlineReasons formats the reason why each offline process is offline.
func offlineReasons(all []state) string {
	var b strings.Builder
	for _, s := range all {
		if !s.killed && s.last.Why != "" {
			fmt.Fprintf(&b, "; %s: %s", s.name, s.last.Why)
		}
	}
	return b.String()
}

// idle keeps updating the view for the given duration.
func (d *demo) idle(ctx context.Context, duration time.Duration) error {
	err := d.wait(ctx, "", duration, func([]state) bool { return false })
	if errors.Is(err, errStepTimeout) {
		return nil
	}
	return err
}

func (d *demo) notify() { chans.Signal(d.changed) }

func (d *demo) states() []state {
	all := make([]state, len(d.processes))
	for i, p := range d.processes {
		all[i] = p.state()
	}
	return all
}

// every reports whether f is true for all processes that were not killed. It returns false if there are none.
func every(all []state, f func(state) bool) bool {
	some := false
	for _, s := range all {
		if s.killed {
			continue
		}
		if !f(s) {
			return false
		}
		some = true
	}
	return some
}

// voters returns the number of voters in a group of n members, which is odd and at most five.
func voters(n int) int { return min(n-1+n%2, 5) }

// leaderOf returns the running process that claims to be the leader, or nil unless there is exactly one.
func leaderOf(all []state) *state {
	var leader *state
	for i := range all {
		if s := &all[i]; !s.killed && s.last.Leading {
			if leader != nil {
				return nil
			}
			leader = s
		}
	}
	return leader
}

// workerName returns a short, readable name for process i.
func workerName(i int) string {
	names := []string{
		"ada", "bob", "cem", "dot", "eva", "fay", "gil", "hal", "ida", "jon",
		"kay", "lea", "mia", "ned", "ora", "pat", "ray", "sue", "tom", "una",
	}
	return names[i]
}
