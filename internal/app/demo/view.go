package demo

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

const (
	redrawInterval = 50 * time.Millisecond // minimum time between redraws of the live table
	plainInterval  = time.Second           // minimum time between status lines in plain mode
)

// view prints the progress messages of a run. On a terminal it keeps a live table below them; otherwise it prints
// periodic status lines.
type view struct {
	out   io.Writer
	live  bool
	start time.Time
	drawn time.Time // when the table or a status line was last printed
	lines int       // height of the table on screen; zero if it is erased
	rows  []state
}

func newView(out io.Writer, plain bool) *view {
	f, isFile := out.(*os.File)
	return &view{out: out, live: !plain && isFile && term.IsTerminal(int(f.Fd())) && platform.EnableANSI(f), start: time.Now()}
}

// logf prints a progress message above the table.
func (v *view) logf(format string, args ...any) {
	v.erase()
	fmt.Fprintf(v.out, "%6.2fs  %s\n", time.Since(v.start).Seconds(), fmt.Sprintf(format, args...))
	v.drawTable()
}

// draw shows the states of the processes, subject to the redraw intervals.
func (v *view) draw(all []state) {
	v.rows = all
	now := time.Now()
	if v.live {
		if now.Sub(v.drawn) >= redrawInterval {
			v.drawn = now
			v.erase()
			v.drawTable()
		}
		return
	}
	if now.Sub(v.drawn) >= plainInterval {
		v.drawn = now
		fmt.Fprintf(v.out, "%6.2fs  %s\n", now.Sub(v.start).Seconds(), statusLine(all))
	}
}

func (v *view) close() { v.erase() }

// erase removes the table from the screen.
func (v *view) erase() {
	if v.lines > 0 {
		fmt.Fprintf(v.out, "\x1b[%dA\x1b[J", v.lines)
		v.lines = 0
	}
}

func (v *view) drawTable() {
	if !v.live || len(v.rows) == 0 {
		return
	}
	var b strings.Builder
	fmt.Fprintf(&b, "\n  %-6s %-8s %-12s %5s %8s %-11s %10s %10s %9s\n", "name", "pid", "peer", "peers", "members", "role", "applied", "sum", "p50")
	for _, s := range v.rows {
		r := s.last
		fmt.Fprintf(&b, "  %-6s %-8d %-12s %5d %8d %-11s %10d %10d %9s\n", s.name, s.pid, r.Peer, r.Peers, r.Members, role(s), r.Committed, r.Total, milliseconds(r.P50))
	}
	v.lines = strings.Count(b.String(), "\n")
	io.WriteString(v.out, b.String())
}

func role(s state) string {
	switch {
	case s.killed:
		return "killed"
	case s.last.Peer == "":
		return "starting"
	case s.last.Leading:
		return "LEADER"
	case s.last.Online:
		return "follower"
	default:
		return "waiting"
	}
}

// statusLine formats the name, role and applied count of all processes on one line.
func statusLine(all []state) string {
	parts := make([]string, len(all))
	for i, s := range all {
		parts[i] = fmt.Sprintf("%s %s %d", s.name, role(s), s.last.Committed)
	}
	return strings.Join(parts, " | ")
}
