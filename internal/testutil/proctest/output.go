package proctest

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// maxOutput is how many bytes of output are kept for each process. A process that prints more loses its oldest lines.
const maxOutput = 64 << 20

// output splits what a process writes into lines.
type output struct {
	onLine  func(string) // if nil, lines are buffered
	partial []byte       // the incomplete last line; only the writing goroutine uses it

	mu      sync.Mutex // guards all following fields
	lines   []string
	size    int           // total length of lines, in bytes
	next    int           // index of the first line that Next has not returned
	changed chan struct{} // closed and replaced when a line arrives
}

func newOutput(onLine func(string)) *output {
	return &output{onLine: onLine, changed: make(chan struct{})}
}

func (o *output) Write(b []byte) (int, error) {
	for line := range bytes.Lines(b) {
		o.partial = append(o.partial, line...)
		if line[len(line)-1] == '\n' || len(o.partial) > maxOutput {
			o.flush()
		}
	}
	return len(b), nil
}

// flush emits the current line, if there is one.
func (o *output) flush() {
	if len(o.partial) == 0 {
		return
	}
	line := strings.TrimSuffix(strings.TrimSuffix(string(o.partial), "\n"), "\r")
	o.partial = o.partial[:0]
	if o.onLine != nil {
		o.onLine(line)
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines, o.size = append(o.lines, line), o.size+len(line)+1
	for o.size > maxOutput {
		o.size -= len(o.lines[0]) + 1
		o.lines, o.next = o.lines[1:], max(0, o.next-1)
	}
	close(o.changed)
	o.changed = make(chan struct{})
}

// Output returns all complete lines that the process has printed so far, each with a line feed.
func (p *Process) Output() string {
	p.output.mu.Lock()
	defer p.output.mu.Unlock()
	return strings.Join(slices.Concat(p.output.lines, []string{""}), "\n")
}

// Next returns the next unread line of output. It fails the test if the process exits first, or after [Timeout].
func (p *Process) Next() string {
	p.t.Helper()
	return p.Expect("^.*$")[0]
}

// Ask sends a line and returns the next unread line of output.
func (p *Process) Ask(line string) string {
	p.t.Helper()
	p.Send(line)
	return p.Next()
}

// Expect reads lines of output until one matches the regular expression, and returns the match and its groups. It fails
// the test if the process exits first, or after [Timeout].
func (p *Process) Expect(pattern string) []string {
	p.t.Helper()
	want := regexp.MustCompile(pattern)
	return p.await(Timeout, want, func(o *output) (match []string) {
		for ; match == nil && o.next < len(o.lines); o.next++ {
			match = want.FindStringSubmatch(o.lines[o.next])
		}
		return match
	})
}

// Find is like [Process.Expect], but has its own timeout, searches all output from the first line, and marks no line as
// read.
func (p *Process) Find(timeout time.Duration, pattern string) []string {
	p.t.Helper()
	want := regexp.MustCompile(pattern)
	return p.await(timeout, want, func(o *output) []string {
		for _, line := range o.lines {
			if match := want.FindStringSubmatch(line); match != nil {
				return match
			}
		}
		return nil
	})
}

// await calls search, with the output locked, whenever there is new output, until search returns a match.
func (p *Process) await(timeout time.Duration, want *regexp.Regexp, search func(*output) []string) []string {
	p.t.Helper()
	deadline := time.After(timeout)
	for exited := false; ; {
		p.output.mu.Lock()
		match, changed := search(p.output), p.output.changed
		p.output.mu.Unlock()
		if match != nil {
			return match
		}
		if exited {
			p.t.Fatalf("%v exited (%v) without a line that matches %q; its output:\n%s", p.cmd, p.cmd.ProcessState, want, p.Output())
		}
		select {
		case <-changed:
		case <-p.exited:
			exited = true
		case <-deadline:
			p.t.Fatalf("%v printed no line that matches %q within %v; its output:\n%s", p.cmd, want, timeout, p.Output())
		}
	}
}
