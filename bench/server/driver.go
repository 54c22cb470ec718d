package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// Driver is a process that reads a task from each line of its input, and prints the result. Both are JSON.
type Driver struct {
	process *os.Process
	tasks   *json.Encoder
	results *json.Decoder
}

// StartDriver starts a command in dir, and passes the function that kills it to onStop.
func StartDriver(dir string, args []string, onStop func(func())) (*Driver, error) {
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
	onStop(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	return &Driver{cmd.Process, json.NewEncoder(input), json.NewDecoder(output)}, nil
}

// Run sends a task and decodes the response into result. It kills the driver if ctx is done first.
func (d *Driver) Run(ctx context.Context, task, result any) error {
	defer context.AfterFunc(ctx, func() { d.process.Kill() })()
	err := d.tasks.Encode(task)
	if err == nil {
		err = d.results.Decode(result)
	}
	if err != nil {
		return fmt.Errorf("the driver has returned no result: %w", errors.Join(context.Cause(ctx), err))
	}
	return nil
}
