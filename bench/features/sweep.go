package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/bench/harness"
	"github.com/mosaik-go/mosaik/bench/report"
)

var interfaces = []string{goMember, goClient, overHTTP, inPython, inNode, viaCommand}

// feature is a row of the sweep. An op is nil if its interface lacks the feature.
type feature struct {
	name                                  string
	want                                  int // the count of each op
	member, client, http, script, command op

	minRuns int // zero means one

	before op // prepares each run, and is not timed
	after  op // returns the count of the work that the collection has recorded, and is not timed
}

// op returns the op of an interface if -only selects it.
func (f feature) op(in input, via string) op {
	if via != goMember && !only.MatchString(f.label(in, via)) {
		return nil
	}
	return []op{f.member, f.client, f.http, f.script, f.script, f.command}[slices.Index(interfaces, via)]
}

func (f feature) label(in input, via string) string { return in.name + ", " + f.name + ", " + via }

// run does the work once, and returns its duration.
func (f feature) run(c call, in input) (took time.Duration, err error) {
	if f.before != nil {
		if _, err := f.before(&c); err != nil {
			return 0, err
		}
	}
	took, err = c.time(f.op(in, c.via), f.want)
	if err == nil && f.after != nil {
		_, err = c.time(f.after, f.want)
	}
	return took, err
}

// sweep prints the table of one input.
func sweep(ctx context.Context, in input) error {
	rows := slices.DeleteFunc(features(in), func(f feature) bool {
		return !slices.ContainsFunc(interfaces, func(via string) bool { return only.MatchString(f.label(in, via)) })
	})
	if len(rows) == 0 {
		return nil
	}
	var c harness.Cleanup
	defer c.Run()
	t, fix, err := startFixture(ctx, &c, in)
	if err != nil {
		return fmt.Errorf("start the %s sweep: %w", in.name, err)
	}
	fmt.Printf("\nThe %s input has %s elements, a value of %s bytes, and %s messages. Each interface's time is divided by the Go member's.\n\n",
		in.name, report.Thousands(float64(in.elements)), report.Thousands(float64(len(fix.valJSON))), report.Thousands(float64(in.messages)))
	fmt.Printf("| feature | %s |\n|---|%s\n", strings.Join(interfaces, " | "), strings.Repeat("---|", len(interfaces)))
	for _, f := range rows {
		cells := []string{f.name}
		var base time.Duration
		for _, via := range interfaces {
			if f.op(in, via) == nil {
				cells = append(cells, "-")
				continue
			}
			took := measure(ctx, f.label(in, via), max(f.minRuns, 1), func(ctx context.Context) (time.Duration, error) {
				return f.run(call{Context: ctx, target: t, fixture: fix, feature: f.name, via: via}, in)
			})
			text := milliseconds(took)
			if via == goMember {
				base = took
			} else if took > 0 {
				text += " (" + ratio(took, base) + ")"
			}
			cells = append(cells, text)
		}
		if ctx.Err() != nil {
			return nil
		}
		fmt.Printf("| %s |\n", strings.Join(cells, " | "))
	}
	return nil
}
