package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/mosaik-go/mosaik/bench/harness"
)

// task is the input of a driver for one measurement.
type task struct {
	System   string          `json:"system"` // mosaik or jetstream
	URL      string          `json:"url"`
	Token    string          `json:"token"`
	Kind     kind            `json:"kind"`
	Source   string          `json:"source"`   // name of the log, stream or queue
	Consumer string          `json:"consumer"` // name of a new cursor, worker group or JetStream consumer
	Tasks    int             `json:"tasks"`    // number of concurrent appends or handlers
	Backlog  int             `json:"backlog"`  // number of items that can be consumed; zero for appends
	Item     json.RawMessage `json:"item"`     // value to append
	Warmup   float64         `json:"warmup"`   // in seconds
	Seconds  float64         `json:"seconds"`  // duration of the measurement, unless the backlog ends earlier
}

// result is the output of a driver. Only Total includes the items before and after the measured interval.
type result struct {
	Total, Items int
	Seconds, CPU float64
}

func (r result) rate() float64 { return float64(r.Items) / r.Seconds }

// cost returns the client's CPU time per item in microseconds.
func (r result) cost() float64 { return 1e6 * r.CPU / float64(r.Items) }

// driver is a process that runs driver.py or driver.mjs.
type driver struct {
	process *os.Process
	tasks   *json.Encoder
	results *json.Decoder
}

// startDriver starts a command in dir. c kills it.
func startDriver(dir string, args []string, c *harness.Cleanup) (*driver, error) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stderr, cmd.SysProcAttr = dir, os.Stderr, &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	c.Add(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	return &driver{cmd.Process, json.NewEncoder(input), json.NewDecoder(output)}, nil
}

// run sends a task and waits for its result. It kills the driver if ctx is done first.
func (d *driver) run(ctx context.Context, t *task) (got result, err error) {
	defer context.AfterFunc(ctx, func() { d.process.Kill() })()
	err = d.tasks.Encode(t)
	if err == nil {
		err = d.results.Decode(&got)
	}
	if err != nil {
		return got, fmt.Errorf("the driver has returned no result: %w", errors.Join(context.Cause(ctx), err))
	}
	return got, nil
}
