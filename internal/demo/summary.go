package demo

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/internal/humanize"
)

// summary is the outcome of a run.
type summary struct {
	states   []state // after the audit
	takeover time.Duration
}

// verdict returns nil if every survivor's audit agrees with what each process had acknowledged.
func (s *summary) verdict() error {
	var errs []error
	for _, auditor := range s.states {
		if auditor.killed {
			continue
		}
		if auditor.audited.Error != "" {
			errs = append(errs, fmt.Errorf("%s could not read: %s", auditor.name, auditor.audited.Error))
			continue
		}
		for _, p := range s.states {
			if err := balance(p, auditor.audited.Tallies[p.name]); err != nil {
				errs = append(errs, fmt.Errorf("as %s sees it, %w", auditor.name, err))
			}
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("demo: the sum is wrong: %w", errors.Join(errs...))
	}
	return nil
}

// balance compares what the group holds for a process with what was acknowledged to it. For a survivor the two are
// equal but for commands whose outcome it did not learn. Of a killed process only its last report is known: it may
// have had more acknowledged since, never less.
func balance(p state, held int64) error {
	r := p.last
	switch {
	case held < r.Acked:
		return fmt.Errorf("%s had %d acknowledged and the group holds %d: commands were lost", p.name, r.Acked, held)
	case !p.killed && held > r.Acked+r.Unknown:
		return fmt.Errorf("%s had %d acknowledged, %d unknown, and the group holds %d: commands were applied twice", p.name, r.Acked, r.Unknown, held)
	default:
		return nil
	}
}

func (s *summary) print(out io.Writer) {
	var calls, acked, held int64
	var p50, p99, gap int64
	var tallies map[string]int64
	row := func(name, fate string, acked, held int64) {
		fmt.Fprintf(out, "%-8s %-8s %17s %17s %12s\n", name, fate, humanize.Number(acked), humanize.Number(held), humanize.Number(held-acked))
	}
	for _, st := range s.states {
		calls += st.last.Calls
		if !st.killed {
			p50, p99, gap = max(p50, st.last.P50), max(p99, st.last.P99), max(gap, st.last.Gap)
			tallies = st.audited.Tallies
		}
	}
	fmt.Fprintf(out, "\n%-8s %-8s %17s %17s %12s\n", "process", "", "sum acknowledged", "sum in the group", "unconfirmed")
	for _, st := range s.states {
		fate := "alive"
		if st.killed {
			fate = "killed"
		}
		row(st.name, fate, st.last.Acked, tallies[st.name])
		acked += st.last.Acked
		held += tallies[st.name]
	}
	row("all", "", acked, held)
	fmt.Fprintf(out, "\ncommands acknowledged  %s, each of which adds 1 to %d to the sum\n", humanize.Number(calls), maxAmount)
	fmt.Fprintf(out, "latency p50 / p99      %s / %s, of the slowest process\n", milliseconds(p50), milliseconds(p99))
	fmt.Fprintf(out, "kill to new leader     %s, until the last survivor reported it; calls resume earlier\n", humanize.Duration(s.takeover))
	fmt.Fprintf(out, "longest pause          %s without an acknowledgement at a survivor\n\n", humanize.Duration(time.Duration(gap)*time.Millisecond))
	if s.verdict() == nil {
		fmt.Fprintln(out, "Every acknowledged command is in the group, once. Unconfirmed is what a process\n"+
			"added without a known answer; if it was killed, in the last 0.1s before.")
	}
}

// milliseconds returns a number of microseconds as milliseconds.
func milliseconds(us int64) string { return fmt.Sprintf("%.1fms", float64(us)/1000) }
