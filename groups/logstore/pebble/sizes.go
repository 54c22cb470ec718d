package pebble

import "slices"

// maxRunBytes limits the size of a run with more than one entry, and therefore the error of the estimates of sizes.
const maxRunBytes = 256 << 10

// sizes tracks how the bytes of a log are distributed over its entries, without memory for each entry. Consecutive
// entries form runs, and the entries of one run count as equally large. The zero value describes an empty log.
type sizes struct {
	// runs holds the runs, oldest first. No run is empty.
	runs []run
	// total is the size of all runs in bytes.
	total int64
}

// run describes the entries in [first, next).
type run struct {
	first, next uint64
	bytes       int64
}

// from returns the estimated size of the run's entries from index on.
func (r run) from(index uint64) int64 {
	if index <= r.first {
		return r.bytes
	}
	return r.bytes * int64(r.next-min(index, r.next)) / int64(r.next-r.first)
}

// add appends the entry at an index, which must follow the last one.
func (s *sizes) add(index uint64, bytes int) {
	if n := len(s.runs); n == 0 || s.runs[n-1].bytes+int64(bytes) > maxRunBytes {
		s.runs = append(s.runs, run{first: index})
	}
	last := &s.runs[len(s.runs)-1]
	last.next = index + 1
	last.bytes += int64(bytes)
	s.total += int64(bytes)
}

// from returns the estimated size of the entries from index on.
func (s *sizes) from(index uint64) (bytes int64) {
	for _, r := range slices.Backward(s.runs) {
		if r.next <= index {
			break
		}
		bytes += r.from(index)
	}
	return bytes
}

// truncate removes the entries from an index on.
func (s *sizes) truncate(index uint64) {
	s.total -= s.from(index)
	s.runs = slices.DeleteFunc(s.runs, func(r run) bool { return r.first >= index })
	if n := len(s.runs); n > 0 {
		last := &s.runs[n-1]
		last.bytes, last.next = last.bytes-last.from(index), min(last.next, index)
	}
}

// compact removes the entries up to and including an index.
func (s *sizes) compact(upTo uint64) {
	s.total = s.from(upTo + 1)
	s.runs = slices.DeleteFunc(s.runs, func(r run) bool { return r.next <= upTo+1 })
	if len(s.runs) > 0 {
		first := &s.runs[0]
		first.bytes, first.first = first.from(upTo+1), max(first.first, upTo+1)
	}
}
