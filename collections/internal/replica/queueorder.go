package replica

import "iter"

// order is the union of disjoint trees that are sorted by order key. Its methods return an empty string if no row
// matches.
type order []tree

// first returns the first row whose order key is at least from.
func (o order) first(from string) (first packed) {
	for i := range o {
		if row := o[i].first(from); row != "" && (first == "" || row.orderKey() < first.orderKey()) {
			first = row
		}
	}
	return first
}

// last returns the last row whose order key is less than *below, or the last of all rows if below is nil.
func (o order) last(below *string) (last packed) {
	for i := range o {
		if row := o[i].last(below); row != "" && (last == "" || row.orderKey() > last.orderKey()) {
			last = row
		}
	}
	return last
}

// highest returns the oldest row of the highest priority.
func (o order) highest() packed {
	top := o.last(nil)
	if top == "" {
		return ""
	}
	return o.first(priorityOf(top.orderKey()))
}

// ascend returns the rows whose order key is at least from. It is fastest if the first tree is the largest.
func (o order) ascend(from string) iter.Seq[packed] {
	return func(yield func(packed) bool) {
		others := o[1:]
		next := others.first(from)
		// yieldBefore yields the rows of the other trees that precede row, or all of them if row is empty.
		yieldBefore := func(row packed) bool {
			for next != "" && (row == "" || next.orderKey() < row.orderKey()) {
				if !yield(next) {
					return false
				}
				next = others.first(next.orderKey() + "\x00")
			}
			return true
		}
		more := true
		o[0].ascend(from, func(row packed) bool {
			more = yieldBefore(row) && yield(row)
			return more
		})
		if more {
			yieldBefore("")
		}
	}
}

// claimOrder returns the rows from the highest priority to the lowest, and in FIFO order within a priority.
func (o order) claimOrder() iter.Seq[packed] {
	return func(yield func(packed) bool) {
		for top := o.last(nil); top != ""; {
			priority := priorityOf(top.orderKey())
			for row := range o.ascend(priority) {
				if priorityOf(row.orderKey()) != priority {
					break
				}
				if !yield(row) {
					return
				}
			}
			top = o.last(&priority)
		}
	}
}

// evictionOrder returns the rows in the order in which a full queue evicts them: from the lowest priority to the
// highest, and newest first within a priority.
func (o order) evictionOrder() iter.Seq[packed] {
	return func(yield func(packed) bool) {
		for first := o.first(""); first != ""; {
			end := endOfPriority(priorityOf(first.orderKey()))
			for row := o.last(&end); row != "" && row.orderKey() >= first.orderKey(); row = o.last(new(row.orderKey())) {
				if !yield(row) {
					return
				}
			}
			first = o.first(end)
		}
	}
}

// evictionCandidate returns the newest row of the lowest priority.
func (o order) evictionCandidate() packed {
	for row := range o.evictionOrder() {
		return row
	}
	return ""
}
