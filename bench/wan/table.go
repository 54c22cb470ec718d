package main

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/bench/report"
)

// margin is the factor by which another system must be better for mosaik's result to be bold.
const margin = 1.05

// row is a measured quantity.
type row struct{ name, unit string }

// better reports whether the value a is better than b by more than the margin.
func (r row) better(a, b float64) bool {
	if strings.HasSuffix(r.unit, "/s") {
		return a > b*margin
	}
	return a*margin < b
}

type cell struct {
	row
	setup
}

// table collects the results of all rounds. Only add is safe for concurrent use.
type table struct {
	rows    []row
	rtts    []time.Duration
	systems []string

	mu     sync.Mutex
	values map[cell][]float64
}

func (t *table) add(s setup, r results) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for row, value := range r {
		t.values[cell{row, s}] = append(t.values[cell{row, s}], value)
	}
}

// String formats the medians as Markdown.
func (t *table) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| | round trip | %s |\n|---|---|%s\n", strings.Join(t.systems, " | "), strings.Repeat("---|", len(t.systems)))
	for _, r := range t.rows {
		for _, rtt := range t.rtts {
			fmt.Fprintf(&b, "| %s, %s | %d ms |", r.name, r.unit, rtt.Milliseconds())
			for _, system := range t.systems {
				fmt.Fprintf(&b, " %s |", t.format(cell{r, setup{system, rtt}}))
			}
			b.WriteByte('\n')
		}
	}
	return b.String()
}

func (t *table) format(c cell) string {
	if len(t.values[c]) == 0 {
		return "-"
	}
	median := report.Median(t.values[c])
	text := report.Thousands(median)
	for _, system := range t.systems {
		theirs := t.values[cell{c.row, setup{system, c.RTT}}]
		if c.System == "mosaik" && len(theirs) > 0 && c.better(report.Median(theirs), median) {
			return "**" + text + "**"
		}
	}
	return text
}
