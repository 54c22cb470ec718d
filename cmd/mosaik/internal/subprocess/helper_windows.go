package subprocess

import (
	"io"
	"os"
	"os/exec"
)

// pipes combines two pipes into a connection. Close closes the one for writing.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// startConnected starts cmd as this program, and returns the connection to it.
func startConnected(cmd *exec.Cmd) (_ io.ReadWriteCloser, err error) {
	if cmd.Path, err = os.Executable(); err != nil {
		return nil, err
	}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		input.Close()
		return nil, err
	}
	return pipes{output, input}, cmd.Start()
}

// wake does nothing, because Windows has no job control.
func wake(*os.Process) {}

// ParentConn returns a helper's connection to the process that has started it.
func ParentConn() io.ReadWriter { return pipes{os.Stdin, os.Stdout} }
