package subprocess

import (
	"io"
	"os"
	"os/exec"
)

// Helper is a second process of this program, and the connection to it. The helper's end of the connection is [ParentConn].
type Helper struct {
	io.ReadWriteCloser
	cmd *exec.Cmd
}

// StartHelper starts this program again, with the same arguments and with name in place of the program's name. The helper keeps
// running while this process or its job is stopped.
func StartHelper(name string) (*Helper, error) {
	cmd := &exec.Cmd{Args: append([]string{name}, os.Args[1:]...), Stderr: os.Stderr}
	conn, err := startConnected(cmd)
	if err != nil {
		return nil, err
	}
	return &Helper{conn, cmd}, nil
}

// Wait waits until the helper has exited, and closes the connection.
func (h *Helper) Wait() *os.ProcessState {
	defer h.Close()
	wake(h.cmd.Process)
	_ = h.cmd.Wait() // The state describes any failure.
	return h.cmd.ProcessState
}
