package machinetest

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/internal/optional"
)

const (
	// repeats is the number of runs that look for nondeterminism. A map with two keys has the same iteration order in 7
	// of 8 runs, so all runs agree with a probability of 4e-8.
	repeats = 128

	// maxExhaustive is the number of commands up to which every run compares the state after every command.
	maxExhaustive = 32
)

// checker records the outputs of a reference run, and compares them with runs that differ from it in one respect. That
// respect is the likely cause of a difference. The checker has no type parameters, so it is compiled only once.
type checker struct {
	// These functions call the typed state machine, and return pointers to its results.
	newMachine func() any
	apply      func(machine any, ctx groups.ApplyContext) any
	applyBatch func(machine any, ctx groups.ApplyContext, count int) []any
	canBatch   func(machine any) bool
	query      func(machine any, i int) any

	commands, queries []string // formatted
	interval          time.Duration

	// The remaining fields are set by search.
	start              time.Time // group time before the first command
	stride             int       // distance between the indices at which a sampled run compares the state
	reference          trace
	snapshots, batches bool               // whether the state machine is a Snapshotter, and a BatchApplier
	flushes            bool               // whether it has FlushState
	open               map[*instance]bool // the instances that still need a call of CloseState
}

// search returns the first failure, or nil. Each test relies on the tests before it to have excluded their causes.
func (c *checker) search() *failure {
	c.start, c.reference, c.open = startTime(), trace{}, map[*instance]bool{}
	defer c.closeFailed(nil)
	c.stride = 1 + int((int64(len(c.commands))*int64(len(c.commands))-1)/(maxExhaustive*maxExhaustive))
	if f := c.recordReference(); f != nil {
		return f
	}
	var sampled *failure
	for _, test := range []func() *failure{
		c.testRepeats, c.testClock, c.testReads, c.testRetained, c.testRestore, c.testFlushes, c.testBatches, c.testBatchFlushes,
	} {
		f := test()
		if f != nil && c.stride > 1 && f.cause != causeClock { // the clock cannot be set back for another attempt
			// The mistake may show at a skipped index, or be caused by skipped queries. Continue without sampling.
			sampled = f
			c.stride, c.commands = 1, c.commands[:max(f.index, 1)]
			f = test()
		}
		if f != nil {
			return f
		}
	}
	return sampled
}

// earliest runs the plans, and returns the failure with the lowest index, or nil.
func (c *checker) earliest(cause string, plans ...plan) (first *failure) {
	last := len(c.commands)
	for _, p := range plans {
		if f := c.run(p, last); f != nil && (first == nil || f.before(first.output)) {
			f.cause = cmp.Or(f.cause, cause)
			first, last = f, f.index
		}
		c.closeFailed(first)
	}
	return first
}

// closeFailed closes the instances that failures have left open, except for the instance of keep, which may be nil. It
// ignores further failures, because only the first one is reported.
func (c *checker) closeFailed(keep *failure) {
	for in := range c.open {
		for c.open[in] && (keep == nil || in != keep.instance) {
			in.try(in.close)
		}
	}
}

// repeated returns copies of p. All but the first are sampled, at different indices.
func repeated(p plan) []plan {
	plans := slices.Repeat([]plan{p}, repeats)
	for i := range plans {
		plans[i].sampled, plans[i].offset = i > 0, i
	}
	return plans
}

// recordReference performs the reference run, and checks that it does not affect an idle instance. A later run could
// miss that, because it writes the same values to the shared state again.
func (c *checker) recordReference() *failure {
	idle := &instance{checker: c}
	var initial trace
	if f := idle.try(func() {
		idle.create(nil)
		_, c.snapshots = idle.machine.(groups.Snapshotter)
		c.flushes = optional.Flush(idle.machine) != nil
		c.batches = c.canBatch(idle.machine)
		idle.state() // if a query writes, the first results may be different
		initial = idle.state()
	}); f != nil {
		return f
	}
	var shared *failure
	changed := false
	f := c.run(plan{after: func(index int) {
		if changed {
			return
		}
		idle.want = initial
		shared = idle.try(idle.observe)
		changed = shared != nil
		if changed && idle.stable() && !c.showsClock(shared.got) {
			shared.index, shared.problem, shared.cause = index, "changed on an instance that applied no commands", causeShared
		} else {
			shared = nil
		}
	}}, len(c.commands))
	return cmp.Or(shared, f, idle.try(idle.close))
}

// testRepeats repeats the reference run.
func (c *checker) testRepeats() *failure {
	f := c.earliest(causeNondeterministic, repeated(plan{})...)
	switch {
	case f == nil:
	case c.showsClock(f.want) && c.showsClock(f.got):
		// The clock may have advanced only in the middle of the last run.
		if again := c.earliest(causeClock, plan{}); again != nil && again.before(f.output) {
			f = again
		}
		f.cause = causeClock
	case f.kind == snapshotOutput && !f.instance.stable():
		f.cause = causeNotCanonical
	}
	return f
}

// testClock runs the commands later, and then with delays between them.
func (c *checker) testClock() *failure {
	step := clockStep()
	time.Sleep(step)
	if c.showsClock(slices.Collect(maps.Values(c.reference))...) {
		time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
	}
	delay := step / time.Duration(len(c.commands)+1)
	return c.earliest(causeClock, plan{}, plan{after: func(int) { time.Sleep(delay) }})
}

// testReads repeats and omits queries and snapshots, which must have no effect.
func (c *checker) testReads() *failure {
	queries, snapshots := []plan{{extraQueries: 1}}, []plan{}
	for from := len(c.commands) + 1; from > 0; from -= c.stride {
		queries = append(queries, plan{queriesFrom: from})
		snapshots = append(snapshots, plan{snapshotsFrom: from})
	}
	if f := c.earliest(causeQueryWrites, queries...); f != nil || !c.snapshots {
		return f
	}
	return c.earliest(causeSnapshotWrites, snapshots...)
}

// testRetained checks that results and views do not change. The second run takes no snapshots, because copy-on-write
// would also protect the results.
func (c *checker) testRetained() *failure {
	return c.earliest(causeSnapshotWrites,
		plan{retain: true, sampled: true}, plan{retain: true, sampled: true, snapshotsFrom: len(c.commands) + 1})
}

// testRestore restores one snapshot in each run, and then all snapshots in repeated runs.
func (c *checker) testRestore() *failure {
	if !c.snapshots {
		return nil
	}
	var plans []plan
	for at := 0; at <= len(c.commands); at += c.stride {
		plans = append(plans, plan{sampled: true, restore: func(index int) bool { return index == at }})
	}
	return c.earliest(causeRestore, append(plans, repeated(plan{restore: func(int) bool { return true }})...)...)
}

// testFlushes varies the number of calls of Apply between two calls of FlushState.
func (c *checker) testFlushes() *failure {
	if !c.flushes {
		return nil
	}
	return c.earliest(causeFlush, c.varyFlushes(plan{})...)
}

// testBatchFlushes does the same for ApplyBatch.
func (c *checker) testBatchFlushes() *failure {
	if !c.flushes || !c.batches {
		return nil
	}
	return c.earliest(causeFlush, c.varyFlushes(plan{useBatch: true})...)
}

// varyFlushes returns copies of p that call FlushState at different indices.
func (c *checker) varyFlushes(p plan) []plan {
	sizes := []int{2, 3, len(c.commands)}
	plans := repeated(p)
	for i := range plans {
		plans[i].flushEvery, plans[i].offset, plans[i].sampled = sizes[i%len(sizes)], i/len(sizes), i >= len(sizes)
	}
	return plans
}

// testBatches compares ApplyBatch with Apply. The commands of a batch have the same time, so each batch size needs its
// own reference run.
func (c *checker) testBatches() *failure {
	if !c.batches {
		return nil
	}
	var plans []plan
	for _, size := range []int{1, 2, 3, len(c.commands)} {
		want := trace{}
		plans = append(plans, plan{want: want, batchSize: size},
			plan{want: want, batchSize: size, useBatch: true, sampled: true, retain: true})
		plans = append(plans, repeated(plan{want: want, batchSize: size, useBatch: true})...)
	}
	return c.earliest(causeBatch, plans...)
}
