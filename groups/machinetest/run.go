package machinetest

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/optional"
	"github.com/mosaik-go/mosaik/id"
)

// plan describes how a run differs from the reference run.
type plan struct {
	want trace // the expected outputs, to which the run adds missing ones; nil selects the reference

	sampled bool // compare the state only at the end, and at every stride-th index
	offset  int  // shifts those indices, and the ends of the runs of commands

	queriesFrom, snapshotsFrom int // first index at which Query and Snapshot are called
	extraQueries               int // number of times that the queries are repeated

	batchSize  int  // number of consecutive commands with the same time; zero means 1
	useBatch   bool // pass those commands to ApplyBatch
	flushEvery int  // number of commands between two calls of FlushState; zero means one command or batch

	retain  bool                 // keep results and views, and check that they do not change
	restore func(index int) bool // whether to continue on a restored instance; may be nil
	after   func(index int)      // called after the state was compared; may be nil
}

// outputKind is the source of an output. A run produces the kinds in this order.
type outputKind int

const (
	applyOutput outputKind = iota
	queryOutput
	snapshotOutput
	partsOutput
)

// output identifies a value that a state machine produces.
type output struct {
	index int // index of the latest command, or 0
	kind  outputKind
	query int // position in the queries
}

func (o output) before(other output) bool {
	return cmp.Or(cmp.Compare(o.index, other.index), cmp.Compare(o.kind, other.kind)) < 0
}

// trace holds the formatted outputs of a run.
type trace map[output]string

var groupID, networkID = id.Of("machinetest group"), id.Of("machinetest network")

// run applies the commands up to the index last to a new instance, and returns the first failure or nil. After a failure, the
// instance stays open, so that the caller can look for the cause.
func (c *checker) run(p plan, last int) *failure {
	if p.want == nil {
		p.want = c.reference
	}
	in := &instance{checker: c, plan: p}
	f := in.try(func() {
		in.create(nil)
		for in.index < last {
			if !p.sampled || (in.index+p.offset)%c.stride == 0 {
				in.checkpoint()
			}
			in.advance(last)
		}
		in.checkpoint()
	})
	if f := cmp.Or(f, in.try(in.release)); f != nil {
		return f
	}
	return in.try(in.close)
}

// advance applies the next run of commands up to the index last, flushes it, and compares its results.
func (in *instance) advance(last int) {
	first := in.index + 1
	results := in.applyNext(last)
	if in.flushEvery > 0 {
		end := min(last, first+in.flushEvery-1-(first-1+in.offset)%in.flushEvery)
		for in.index < end {
			in.note = fmt.Sprintf("had no call of FlushState between commands %d and %d", first, end)
			results = append(results, in.applyNext(last)...)
		}
	}
	if flush := optional.Flush(in.machine); flush != nil {
		in.call = "FlushState"
		must(flush())
	}
	for i, result := range results {
		in.index = first + i
		in.compareResult(applyOutput, 0, result)
	}
}

// applyNext applies the next command, or the next batch up to the index last, and returns the results.
func (in *instance) applyNext(last int) []any {
	size := max(in.batchSize, 1)
	elapsed := time.Duration(in.index/size*size+1) * in.interval
	in.index++
	ctx := groups.ApplyContext{
		Index: groups.Index(in.index), Term: 1, Time: in.start.Add(elapsed).Truncate(time.Millisecond),
		Group: groupID, Network: networkID,
	}
	if !in.useBatch {
		in.call = "Apply"
		return []any{in.apply(in.machine, ctx)}
	}
	first, count := in.index, min(size, last-in.index+1)
	in.call = "ApplyBatch"
	if in.flushEvery == 0 {
		in.note = fmt.Sprintf("applied commands %d to %d as one batch", first, first+count-1)
	}
	results := in.applyBatch(in.machine, ctx, count)
	in.index += count - 1
	return results
}

// checkpoint performs what the plan requires between two commands.
func (in *instance) checkpoint() {
	if in.restore != nil && in.restore(in.index) {
		in.note = "was restored from a snapshot taken " + position(in.index)
		in.create(&snapshot{data: in.write(in.view()), parts: in.partContents()})
	}
	in.observe()
	for _, r := range in.retained {
		if got := r.read(); got != in.want[r.output] {
			f := &failure{output: r.output, want: in.want[r.output], got: got, cause: causeModified[r.kind]}
			f.index, f.problem = in.index, "has changed since it was returned "+position(r.index)
			panic(f)
		}
	}
	if in.after != nil {
		in.after(in.index)
	}
}
