package demo

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

// process is the demo's handle to one worker process.
type process struct {
	name  string
	cmd   *exec.Cmd
	stdin io.WriteCloser

	reader sync.WaitGroup // tracks the goroutine that reads the reports

	mu      sync.Mutex // guards all following fields
	last    report     // the latest report of any kind
	paused  bool       // the worker has stopped sending
	audited *report    // the audit report; nil until it arrives
	killed  bool       // the demo has sent SIGKILL
	exited  bool       // the worker's output is closed
	stderr  bytes.Buffer
}

// start runs a worker as a child process of this executable. It calls changed after each report and when the worker
// exits.
func start(network, name string, changed func()) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("locate executable: %w", err)
	}
	p := &process{name: name, cmd: exec.Command(self, WorkerCommand, "--network", network, "--name", name)}
	p.cmd.Stderr = stderrWriter{p}
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start worker %s: %w", name, err)
	}
	p.reader.Go(func() {
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			var r report
			if json.Unmarshal(lines.Bytes(), &r) == nil { // a killed worker's last line may be truncated
				p.handleReport(r)
				changed()
			}
		}
		p.mu.Lock()
		p.exited = true
		p.mu.Unlock()
		changed()
	})
	return p, nil
}

func (p *process) handleReport(r report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last = r
	switch r.Kind {
	case "paused":
		p.paused = true
	case "audit":
		p.audited = &r
	}
}

func (p *process) send(request string) error {
	if _, err := io.WriteString(p.stdin, request+"\n"); err != nil {
		return fmt.Errorf("worker %s: %w", p.name, err)
	}
	return nil
}

// kill sends SIGKILL, so the worker cannot announce its departure.
func (p *process) kill() error {
	p.mu.Lock()
	p.killed = true
	p.mu.Unlock()
	return p.cmd.Process.Kill()
}

// stop closes the worker's standard input, which makes the worker shut down gracefully, and waits for it to exit.
func (p *process) stop() error {
	p.stdin.Close()
	p.reader.Wait()
	err := p.cmd.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil && !p.killed {
		return fmt.Errorf("worker %s: %w: %s", p.name, err, bytes.TrimSpace(p.stderr.Bytes()))
	}
	return nil
}

// state is a snapshot of the fields of a [process].
type state struct {
	name    string
	pid     int
	last    report
	paused  bool
	audited *report
	killed  bool
	exited  bool
	stderr  string
}

func (p *process) state() state {
	p.mu.Lock()
	defer p.mu.Unlock()
	return state{p.name, p.cmd.Process.Pid, p.last, p.paused, p.audited, p.killed, p.exited, p.stderr.String()}
}

// stderrWriter collects the first 16 KiB of a worker's standard error.
type stderrWriter struct{ p *process }

func (w stderrWriter) Write(b []byte) (int, error) {
	w.p.mu.Lock()
	defer w.p.mu.Unlock()
	if room := 16<<10 - w.p.stderr.Len(); room > 0 {
		w.p.stderr.Write(b[:min(room, len(b))])
	}
	return len(b), nil
}
