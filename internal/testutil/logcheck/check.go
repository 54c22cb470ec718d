package logcheck

import (
	"fmt"
	"time"
)

// maxViolations limits the result of Check.
const maxViolations = 20

// checker compares events with the final entries of a log.
type checker struct {
	final      []Entry
	byKind     map[Kind][]Event
	violations []string
}

// Check returns the violations in a history. final is the result of [Workload.Final]. The events of each loop must be in
// the order in which they were recorded.
func Check(events []Event, final []Entry) []string {
	c := &checker{final: final, byKind: make(map[Kind][]Event)}
	for _, e := range events {
		c.byKind[e.Kind] = append(c.byKind[e.Kind], e)
	}
	for _, e := range c.byKind[Failed] {
		c.violate("%s", e.Error)
	}
	c.checkAppends()
	for _, kind := range []Kind{Appended, Tailed, Consumed, Handled} {
		c.checkValues(kind)
	}
	c.checkLoops(Tailed)
	c.checkLoops(Consumed)
	c.checkCursor()
	c.checkWorkers()
	c.checkStage()
	c.checkBounded()
	return c.violations
}

func (c *checker) violate(format string, args ...any) {
	if len(c.violations) < maxViolations {
		c.violations = append(c.violations, fmt.Sprintf(format, args...))
	}
}

// checkAppends checks that no entry or sequence number is repeated, and that rejected entries are absent.
func (c *checker) checkAppends() {
	ids, sequences := make(map[uint64]bool), make(map[uint64]bool)
	for i, e := range c.final {
		if ids[e.ID] || sequences[e.Sequence] {
			c.violate("offset %d is a duplicate", i+1)
		}
		ids[e.ID], sequences[e.Sequence] = true, e.Sequence != 0
	}
	for _, e := range c.byKind[Rejected] {
		if ids[e.ID] {
			c.violate("the rejected entry %x is visible", e.ID)
		}
	}
	for _, e := range c.byKind[Sequenced] {
		if !sequences[e.ID] {
			c.violate("the acknowledged sequence number %d is missing", e.ID)
		}
	}
}

// checkValues checks that each offset has one value, which is never lost.
func (c *checker) checkValues(kind Kind) {
	for _, e := range c.byKind[kind] {
		if e.Offset == 0 || e.Offset > uint64(len(c.final)) || c.final[e.Offset-1].ID != e.ID {
			c.violate("the entry %x was %s at offset %d, where it is missing", e.ID, kind, e.Offset)
		}
	}
}

// checkLoops checks that each loop receives consecutive offsets.
func (c *checker) checkLoops(kind Kind) {
	last := make(map[uint64]uint64)
	for _, e := range c.byKind[kind] {
		if previous, ok := last[e.Reader]; ok && e.Offset != previous+1 {
			c.violate("a loop %s offset %d after %d", kind, e.Offset, previous)
		}
		last[e.Reader] = e.Offset
	}
}

// firstTimes returns when each offset first had an event of a kind, and reports the offsets that had none.
func (c *checker) firstTimes(kind Kind) map[uint64]time.Duration {
	first := make(map[uint64]time.Duration)
	for _, e := range c.byKind[kind] {
		if at, ok := first[e.Offset]; !ok || e.At < at {
			first[e.Offset] = e.At
		}
	}
	for offset := range uint64(len(c.final)) {
		if _, ok := first[offset+1]; !ok {
			c.violate("offset %d was never %s", offset+1, kind)
		}
	}
	return first
}

// checkCursor checks that the cursor delivers every item, and never one that was committed before the loop started.
func (c *checker) checkCursor() {
	c.firstTimes(Consumed)
	committed := make(map[uint64]time.Duration)
	for _, e := range c.byKind[Committed] {
		if _, ok := committed[e.Offset]; ok {
			c.violate("offset %d was committed twice", e.Offset)
		}
		committed[e.Offset] = e.At
	}
	for _, e := range c.byKind[Consumed] {
		if at, ok := committed[e.Offset]; ok && at < e.Since {
			c.violate("the cursor stepped back to offset %d", e.Offset)
		}
	}
}

// checkWorkers checks that every item is handled, and the items of each key in order.
func (c *checker) checkWorkers() {
	first, latest := c.firstTimes(Handled), make(map[string]time.Duration)
	for i, e := range c.final {
		if at, ok := first[uint64(i+1)]; ok {
			if at < latest[e.Key] {
				c.violate("offset %d overtook an earlier item of its key", i+1)
			}
			latest[e.Key] = at
		}
	}
}

// Counts returns the number of events of each kind.
func Counts(events []Event) map[string]int {
	counts := make(map[string]int)
	for _, e := range events {
		counts[string(e.Kind)]++
	}
	return counts
}
