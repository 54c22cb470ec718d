// Package server runs the server processes of the benchmark programs. It works only on Linux.
package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// startTimeout limits the wait for a server.
const startTimeout = time.Minute

// FreePort returns a TCP port that is currently unused on loopback.
func FreePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}

// Start starts cmd, passes the function that stops it to onStop, and waits until ping succeeds. If user is not nil, the
// server runs as that user. The server must shut down on SIGINT, which it also receives if this process dies.
func Start(ctx context.Context, cmd *exec.Cmd, user *syscall.Credential, onStop func(func()), ping func(context.Context) error) error {
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user, Setpgid: true, Pdeathsig: syscall.SIGINT}
	if err := cmd.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	exited := make(chan struct{})
	var exitErr error
	go func() {
		exitErr = cmd.Wait()
		close(exited)
		cancel()
	}()
	stop := func() {
		cmd.Process.Signal(syscall.SIGINT)
		kill := time.AfterFunc(30*time.Second, func() { cmd.Process.Kill() })
		defer kill.Stop()
		<-exited
	}
	if err := Poll(ctx, func() error { return ping(ctx) }); err != nil {
		stop()
		return fmt.Errorf("start %s: %w\n%s", cmd.Path, errors.Join(exitErr, err), &output)
	}
	onStop(stop)
	return nil
}

// Listens returns a ping for [Start] that succeeds if the TCP address accepts a connection.
func Listens(address string) func(context.Context) error {
	return func(context.Context) error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

// Poll calls check until it returns nil. If ctx is done first, the error includes the last error of check.
func Poll(ctx context.Context, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}
