package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"syscall"
	"time"
)

// freePort returns a TCP port that is currently unused on loopback.
func freePort() (int, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port, nil
}

// startServer starts cmd, registers its shutdown with c, and waits until ping succeeds. If user is not nil, the server
// runs as that user. Both PostgreSQL and Redis shut down promptly on SIGINT, which they also receive if this process dies.
func startServer(ctx context.Context, cmd *exec.Cmd, user *syscall.Credential, c *cleanup, ping func(context.Context) error) error {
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
	if err := poll(ctx, func() error { return ping(ctx) }); err != nil {
		stop()
		return fmt.Errorf("start %s: %w\n%s", cmd.Path, errors.Join(exitErr, err), &output)
	}
	c.add(stop)
	return nil
}
