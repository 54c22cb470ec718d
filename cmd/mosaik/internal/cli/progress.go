package cli

import (
	"fmt"
	"io"
	"time"

	units "github.com/dustin/go-humanize"

	"github.com/mosaik-go/mosaik/internal/base/names"
)

// progressInterval is the time between two lines of progress.
const progressInterval = 2 * time.Second

// Progress prints at most one line per progressInterval, and none during the first interval. It is not safe for concurrent use.
type Progress struct {
	out  io.Writer
	next time.Time
}

// NewProgress returns a Progress that prints to out.
func NewProgress(out io.Writer) *Progress {
	return &Progress{out: out, next: time.Now().Add(progressInterval)}
}

func (p *Progress) due() bool {
	now := time.Now()
	if now.Before(p.next) {
		return false
	}
	p.next = now.Add(progressInterval)
	return true
}

// Bytes prints a line such as "map prices: read 3.0 MiB of 40 MiB". total is zero if it is unknown.
func (p *Progress) Bytes(group, verb string, done, total int64) {
	if !p.due() {
		return
	}
	text := units.IBytes(uint64(done))
	if total > 0 {
		text += " of " + units.IBytes(uint64(total))
	}
	fmt.Fprintf(p.out, "%s: %s %s\n", names.Clean(group), verb, text)
}

// Waiting prints what the command is waiting for, unless reason is empty.
func (p *Progress) Waiting(reason string) {
	if reason != "" && p.due() {
		fmt.Fprintln(p.out, "waiting:", reason)
	}
}
