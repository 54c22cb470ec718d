package demo

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// summary is the outcome of a run.
type summary struct {
	states   []state       // states of the processes after the audit
	failover time.Duration // time from the kill until all survivors reported the new leader
}

// verify returns an error unless every survivor's audit matches the commands that each process had acknowledged.
func (s *summary) verify() error {
	var errs []error
	for _, auditor := range s.states {
		if auditor.killed {
			continue
		}
		if auditor.audited.Error != "" {
			errs = append(errs, fmt.Errorf("%s could not read the sums: %s", auditor.name, auditor.audited.Error))
			continue
		}
		for _, p := range s.states {
			if err := checkSum(p, auditor.audited.Tallies[p.name]); err != nil {
				errs = append(errs, fmt.Errorf("according to %s, %w", auditor.name, err))
			}
		}
	}
	if len(errs) > 0 {
		return fmt.Errorf("demo: the sum is wrong: %w", errors.Join(errs...))
	}
	return nil
}

// checkSum compares the group's sum for a process with the amounts that were acknowledged to that process. For a
// survivor, the two may differ only by commands with an unknown outcome. A killed process may have received more
// acknowledgments after its last report, so only the lower bound is checked.
func checkSum(p state, held int64) error {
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
	row := func(name, status string, acked, held int64) {
		fmt.Fprintf(out, "%-8s %-8s %17s %17s %12s\n", name, status, humanize.Number(acked), humanize.Number(held), humanize.Number(held-acked))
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
		status := "alive"
		if st.killed {
			status = "killed"
		}
		row(st.name, status, st.last.Acked, tallies[st.name])
		acked += st.last.Acked
		held += tallies[st.name]
	}
	row("all", "", acked, held)
	fmt.Fprintf(out, "\ncommands acknowledged  %s, each of which adds 1 to %d to the sum\n", humanize.Number(calls), maxAmount)
	fmt.Fprintf(out, "latency p50 / p99      %s / %s, at the slowest process\n", milliseconds(p50), milliseconds(p99))
	fmt.Fprintf(out, "kill to new leader     %s, until the last survivor reported it; calls resume earlier\n", humanize.Duration(s.failover))
	fmt.Fprintf(out, "longest stall          %s without an acknowledgment at a survivor\n\n", humanize.Duration(time.Duration(gap)*time.Millisecond))
	if s.verify() == nil {
		fmt.Fprintln(out, "Every acknowledged command is in the group, once. Unconfirmed amounts come from\n"+
			"commands with an unknown outcome, or from the last 0.1s of a killed process.")
	}
}

// milliseconds formats a number of microseconds as milliseconds.
func milliseconds(us int64) string { return fmt.Sprintf("%.1fms", float64(us)/1000) }
