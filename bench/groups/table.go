package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/bench/report"
)

type cell struct{ scenario, system string }

// table holds the measurements of all rounds.
type table map[cell][]measurement

// print writes a Markdown table that compares the first system with the others.
func (t table) print(rows []scenario, systems []string) {
	if len(rows) == 0 {
		return
	}
	fmt.Printf("| | %s |\n|%s\n", strings.Join(systems, " | "), strings.Repeat("---|", len(systems)+1))
	for _, r := range rows {
		fmt.Printf("| %s |", r.name)
		ours := t[cell{r.name, systems[0]}]
		for i, s := range systems {
			theirs := t[cell{r.name, s}]
			if len(theirs) == 0 {
				fmt.Print(" - |")
				continue
			}
			fmt.Print(" ", medians(theirs))
			if i > 0 && len(ours) > 0 {
				fmt.Printf(" **%.2g**", medians(ours).advantage(medians(theirs)))
			}
			fmt.Print(" |")
		}
		fmt.Println()
	}
	fmt.Println()
}

// medians returns the median of each field.
func medians(all []measurement) measurement {
	return measurement{
		median(all, func(f measurement) float64 { return f.rate }), median(all, func(f measurement) time.Duration { return f.p50 }),
		median(all, func(f measurement) time.Duration { return f.p99 }), median(all, func(f measurement) float64 { return f.syncs }),
		median(all, func(f measurement) time.Duration { return f.took }), median(all, func(f measurement) float64 { return f.memory }),
	}
}

func median[T cmp.Ordered](all []measurement, of func(measurement) T) T {
	var values []T
	for _, f := range all {
		values = append(values, of(f))
	}
	slices.Sort(values)
	return values[len(values)/2]
}

// advantage returns the factor by which m is better than other.
func (m measurement) advantage(other measurement) float64 {
	switch {
	case m.rate > 0:
		return m.rate / other.rate
	case m.memory > 0:
		return other.memory / m.memory
	default:
		return other.took.Seconds() / m.took.Seconds()
	}
}

func (m measurement) String() string {
	switch {
	case m.syncs > 0:
		return fmt.Sprintf("%s/s, %s, %s, %.2g syncs", report.Thousands(m.rate), formatMillis(m.p50), formatMillis(m.p99), m.syncs)
	case m.rate > 0:
		return fmt.Sprintf("%s/s, %s, %s", report.Thousands(m.rate), formatMillis(m.p50), formatMillis(m.p99))
	case m.memory > 0:
		return fmt.Sprintf("%.0f MiB", m.memory)
	default:
		return formatMillis(m.took)
	}
}

// formatMillis formats a duration in milliseconds with about three significant digits.
func formatMillis(d time.Duration) string {
	decimals := 3
	for ms := d / time.Millisecond; ms > 0 && decimals > 0; ms /= 10 {
		decimals--
	}
	return strconv.FormatFloat(float64(d)/1e6, 'f', decimals, 64) + " ms"
}
