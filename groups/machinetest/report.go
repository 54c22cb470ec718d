package machinetest

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/panics"
)

const (
	causeNondeterministic = "the state machine depends on map iteration order, random numbers, or a variable that instances share"
	causeShared           = "instances share state; newMachine must allocate all of it, and Apply must not use global variables"
	causeClock            = "the state machine reads the wall clock; use ApplyContext.Time"
	causeNotCanonical     = "the snapshot is not canonical: one state has several encodings; write maps in the order of their keys"
	causeQueryWrites      = "Query modifies the state; the instances differ only in how many queries they ran"
	causeSnapshotWrites   = "Snapshot modifies the state; the instances differ only in their snapshots"
	causeRestore          = "the snapshot omits state, such as an unexported field, or Restore does not rebuild the state exactly"
	causeBatch            = "ApplyBatch differs from Apply, or retains the slices that it is passed"
	causeFlush            = "the state depends on when FlushState is called, which differs between members; Apply must see unflushed commands"
	causeResultModified   = "the result shares memory with the state; return a copy"
)

// causeModified holds the likely cause for an output that changes after it was returned.
var causeModified = [...]string{
	applyOutput:    causeResultModified,
	queryOutput:    causeResultModified,
	snapshotOutput: "the view shares memory with the state, or can be written only once; copy the state, or use copy-on-write",
	partsOutput:    "Apply modifies data that it has passed to Parts.Put",
}

// failure is a call that failed, or an output with two different values.
type failure struct {
	output
	instance  *instance
	err       error // set if a call failed
	problem   string
	want, got string
	cause     string
}

// report converts a failure to the error of Check.
func (c *checker) report(f *failure) error {
	where := position(0)
	if f.index > 0 {
		where = fmt.Sprintf("command %d (%s)", f.index, excerpt(c.commands[f.index-1], 0))
	}
	var details string
	if f.instance.note != "" {
		details = "\n  the instance " + f.instance.note
	}
	if f.cause != "" {
		details += "\n  likely cause: " + f.cause
	}
	if f.cause == causeNondeterministic && !inBubble() {
		details += ", or on the wall clock"
	}
	if f.err != nil {
		return fmt.Errorf("machinetest: %s: %w%s", where, f.err, details)
	}
	common := 0
	for common < min(len(f.want), len(f.got)) && f.want[common] == f.got[common] {
		common++
	}
	what := "the result of Apply"
	switch f.kind {
	case queryOutput:
		what = "the result of " + queryName(c.queries[f.query])
	case snapshotOutput:
		what = "the snapshot"
	case partsOutput:
		what = "the content of the parts"
	}
	return fmt.Errorf("machinetest: %s: %s %s\n  got:  %s\n  want: %s%s",
		where, what, f.problem, excerpt(f.got, common), excerpt(f.want, common), details)
}

func position(index int) string {
	if index == 0 {
		return "before the first command"
	}
	return "after command " + strconv.Itoa(index)
}

func queryName(query string) string { return "Query(" + excerpt(query, 0) + ")" }

// excerpt returns the text around an offset. It quotes text that is empty or not printable.
func excerpt(text string, offset int) string {
	const margin = 100
	if len(text) > offset+margin {
		text = text[:offset+margin] + "..."
	}
	if offset > margin {
		text = "..." + text[offset-margin:]
	}
	if text == "" || !strconv.CanBackquote(text) {
		return strconv.Quote(text)
	}
	return text
}

// panicStack lists the frames between a panic and this package.
func panicStack(p *panics.Panic) (stack string) {
	for _, frame := range p.Frames() {
		if strings.HasPrefix(frame.Function, reflect.TypeFor[checker]().PkgPath()+".") {
			break
		}
		stack += fmt.Sprintf("\n  at %s (%s:%d)", frame.Function, frame.File, frame.Line)
	}
	return stack
}
