package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/bench/report"
)

// printTable prints the medians of all rows, and compares each worker group with the queue. The first system is mosaik.
func printTable(rows []row, systems []system) {
	fmt.Printf("\nMedians of %d rounds. The CPU time is the client's, per item. In parentheses is mosaik's advantage, as a factor; below 1, mosaik is behind.\n\n", *rounds)
	fmt.Print("| client | workload |")
	for _, unit := range []string{"items/s", "CPU time"} {
		for _, s := range systems {
			fmt.Printf(" %s, %s |", s.name, unit)
		}
	}
	fmt.Printf("\n|---|---|%s\n", strings.Repeat("---|", 2*len(systems)))
	for _, r := range rows {
		var rates, costs []string
		for _, s := range systems {
			rate, cost := "-", "-"
			if len(r.results[s.name]) > 0 {
				rate, cost = report.Thousands(r.rate(s.name)), fmt.Sprintf("%.1f µs", r.cost(s.name))
				if s.name != mosaikName {
					rate += fmt.Sprintf(" (%.2f)", r.rate(mosaikName)/r.rate(s.name))
					cost += fmt.Sprintf(" (%.2f)", r.cost(s.name)/r.cost(mosaikName))
				}
			}
			rates, costs = append(rates, rate), append(costs, cost)
		}
		fmt.Printf("| %s | %s | %s |\n", r.language, r.name, strings.Join(append(rates, costs...), " | "))
	}

	fmt.Println()
	for _, group := range rows {
		i := slices.IndexFunc(rows, func(r row) bool { return r.kind == queueKind && r.language == group.language })
		if group.kind != workersKind || i < 0 {
			continue
		}
		for _, s := range systems {
			if s.name != jetStreamName {
				fmt.Printf("%s, %s: a worker group has %.2f times the rate of a queue, and takes %.2f times its CPU time.\n",
					group.language, s.name, group.rate(s.name)/rows[i].rate(s.name), group.cost(s.name)/rows[i].cost(s.name))
			}
		}
	}
}

// rate returns the median rate of a system that has results.
func (r row) rate(system string) float64 { return report.MedianOf(r.results[system], result.rate) }

// cost returns the median CPU time per item of a system that has results, in microseconds.
func (r row) cost(system string) float64 { return report.MedianOf(r.results[system], result.cost) }
